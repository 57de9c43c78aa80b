// Drives a Go client for `verdict torture --client`, or with default settings for disruptions.py:
// driver franz-go|sarama|kafka-go [PORT]
package main

import (
	"bufio"
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"strconv"
	"strings"
	"time"
)

const requestTimeout = 1500 * time.Millisecond

var (
	hasDefaults    = len(os.Args) > 2
	commandTimeout = 10 * time.Second
)

type producer interface {
	begin() error
	// send returns a channel that receives the result of the delivery.
	send(partition int32, value []byte) <-chan error
	offset(ctx context.Context, offset int64) error
	end(ctx context.Context, commit bool) error
	close()
}

func wait(result <-chan error, timeout time.Duration) error {
	select {
	case err := <-result:
		return err
	case <-time.After(timeout):
		return context.DeadlineExceeded
	}
}

func number(word string) int64 {
	value, err := strconv.ParseInt(word, 10, 64)
	if err != nil {
		panic(err)
	}
	return value
}

func execute(current producer, words []string) error {
	ctx, cancel := context.WithTimeout(context.Background(), commandTimeout)
	defer cancel()
	switch words[0] {
	case "begin":
		return current.begin()
	case "send":
		value, err := hex.DecodeString(words[2])
		if err != nil {
			panic(err)
		}
		return wait(current.send(int32(number(words[1])), value), time.Duration(number(words[3]))*time.Millisecond)
	case "offset":
		return current.offset(ctx, number(words[1]))
	case "commit", "abort":
		return current.end(ctx, words[0] == "commit")
	}
	panic("unknown command " + words[0])
}

func serve(commands io.Reader, replies io.Writer) {
	open := map[string]func(address, topic string) (producer, error){"franz-go": openFranz, "sarama": openSarama}[os.Args[1]]
	var current producer
	var consumer *member
	for lines := bufio.NewScanner(commands); lines.Scan(); {
		words := strings.Fields(lines.Text())
		var err error
		reply := "ok"
		switch words[0] {
		case "subscribe":
			consumer, err = subscribe(subscription{strings.Split(words[1], ","), words[2], words[3]}, words[4])
		case "poll":
			reply, err = consumer.poll()
		case "store":
			err = consumer.store(number(words[1]))
		case "open", "close":
			if current != nil {
				go current.close()
				current = nil
			}
			if words[0] == "open" {
				current, err = open(words[1], words[2])
			}
		default:
			result := make(chan error, 1)
			go func(current producer) { result <- execute(current, words) }(current)
			err = wait(result, commandTimeout+time.Second)
		}
		if errors.Is(err, errors.ErrUnsupported) {
			reply = "unsupported"
		} else if err != nil {
			reply = fmt.Sprintf("error %q", err.Error())
		}
		fmt.Fprintln(replies, reply)
	}
}

func main() {
	if !hasDefaults {
		serve(os.Stdin, os.Stdout)
		return
	}
	// disruptions.py detects a stall by itself, before this timeout.
	commandTimeout = 10 * time.Minute
	listener, err := net.Listen("tcp", "127.0.0.1:"+os.Args[2])
	for err == nil {
		var connection net.Conn
		if connection, err = listener.Accept(); err == nil {
			go serve(connection, connection)
		}
	}
	panic(err)
}

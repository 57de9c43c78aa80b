// Drives franz-go or Sarama for `verdict torture --client`: driver franz-go|sarama
package main

import (
	"bufio"
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"os"
	"strconv"
	"strings"
	"time"
)

const (
	requestTimeout = 1500 * time.Millisecond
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

func main() {
	open := map[string]func(address, topic string) (producer, error){"franz-go": openFranz, "sarama": openSarama}[os.Args[1]]
	var current producer
	for lines := bufio.NewScanner(os.Stdin); lines.Scan(); {
		words := strings.Fields(lines.Text())
		var err error
		if words[0] == "open" || words[0] == "close" {
			if current != nil {
				go current.close()
				current = nil
			}
			if words[0] == "open" {
				current, err = open(words[1], words[2])
			}
		} else {
			result := make(chan error, 1)
			go func(current producer) { result <- execute(current, words) }(current)
			err = wait(result, commandTimeout+time.Second)
		}
		if errors.Is(err, errors.ErrUnsupported) {
			fmt.Println("unsupported")
		} else if err != nil {
			fmt.Printf("error %q\n", err.Error())
		} else {
			fmt.Println("ok")
		}
	}
}

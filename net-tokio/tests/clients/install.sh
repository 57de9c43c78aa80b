# Installs the clients and Apache Kafka in target/clients, builds the drivers, and changes to that directory.
# `run` and `disrupt` source this file. It needs Java 25, Maven, Go, Node and Python.
# shellcheck shell=bash
here=$(cd "$(dirname "$0")" && pwd)
mkdir -p "$here/../../../target/clients"
cd "$here/../../../target/clients" || exit

[ -d jars ] || mvn --quiet --batch-mode --file "$here/../../bench/compare/pom.xml" dependency:copy-dependencies "-DoutputDirectory=$PWD/jars"
[ -d jars-3.9 ] || mvn --quiet --batch-mode dependency:copy -Dartifact=org.apache.kafka:kafka-clients:3.9.1 -DoutputDirectory=jars-3.9
javac -Xlint:all,-path -Werror -cp 'jars/*' -d classes "$here"/*.java
[ -d python ] || python3 -m venv python
python/bin/pip install --quiet --disable-pip-version-check confluent-kafka==2.16.2 aiokafka==0.15.0
go -C "$here/go" vet .
go -C "$here/go" build -o "$PWD/go-driver" .
[ -d node_modules/kafkajs ] || npm install --silent --prefix . kafkajs@2.2.4
cp "$here/driver.mjs" .

export PYTHONDONTWRITEBYTECODE=1 PYTHONPATH=$here/../../bench/compare:$here/../support

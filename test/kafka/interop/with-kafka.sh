#!/usr/bin/env bash
# Usage: with-kafka.sh JARS COMMAND...
#
# Starts one Apache Kafka broker from the folder JARS, runs COMMAND with the broker's address in LOGD_TEST_KAFKA, and
# removes the broker. It listens on loopback, at KAFKA_PORT (25192) and the next port.
set -euo pipefail

jars=${1:?usage: with-kafka.sh JARS COMMAND...}
shift
port=${KAFKA_PORT:-25192}
broker=127.0.0.1:$port
controller=127.0.0.1:$((port + 1))
dir=$(mktemp -d)
pid=

clean_up() {
	if [[ -n $pid ]]; then
		kill -KILL "$pid" || true
		wait "$pid" || true
	fi 2>/dev/null
	rm -rf "$dir"
}
trap clean_up EXIT

die() {
	tail -n 40 "$dir/log" >&2
	echo "with-kafka.sh: $*" >&2
	exit 1
}

cat >"$dir/server.properties" <<END
process.roles=broker,controller
node.id=1
listeners=PLAINTEXT://$broker,CONTROLLER://$controller
controller.listener.names=CONTROLLER
controller.quorum.voters=1@$controller
log.dirs=$dir/data
offsets.topic.replication.factor=1
offsets.topic.num.partitions=1
transaction.state.log.replication.factor=1
transaction.state.log.min.isr=1
transaction.state.log.num.partitions=1
share.coordinator.state.topic.replication.factor=1
share.coordinator.state.topic.min.isr=1
share.coordinator.state.topic.num.partitions=1
group.initial.rebalance.delay.ms=0
log.cleaner.dedupe.buffer.size=8388608
# A test waits for the cleaner, which by default looks every 15 s.
log.cleaner.backoff.ms=200
# Another waits for the timeout of a transaction, which by default is noticed every 10 s.
transaction.abort.timed.out.transaction.cleanup.interval.ms=200
# Kafka's retention goes by the records' timestamps, and tests write old ones.
log.retention.ms=-1
# This check deletes empty groups, which the comparison would see.
offsets.retention.check.interval.ms=86400000
END

java=(java -Xmx512m -XX:TieredStopAtLevel=1 -XX:+UseSerialGC -XX:-UsePerfData -Djava.io.tmpdir="$dir" -cp "$jars/*")
"${java[@]}" kafka.tools.StorageTool format -t bG9nZC1rYWZrYS1jaGVjaw -c "$dir/server.properties" &>"$dir/log" ||
	die "Kafka could not format its storage"
"${java[@]}" kafka.Kafka "$dir/server.properties" &>>"$dir/log" &
pid=$!

# An open port would not show that it is this broker's.
until grep -q 'Kafka Server started' "$dir/log"; do
	kill -0 "$pid" 2>/dev/null || die "Kafka has ended; if its ports are in use, set KAFKA_PORT"
	((SECONDS < 300)) || die "Kafka did not start within 300 s"
	sleep 0.5
done

LOGD_TEST_KAFKA=$broker "$@"

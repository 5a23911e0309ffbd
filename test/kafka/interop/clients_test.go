package interop_test

import (
	"slices"
	"sync"
	"testing"

	"github.com/logd-io/logd/test/kafka/interop/line"
)

// client is a driver, with the limits that its library has with any broker.
type client struct {
	name    string
	command []string
	isQuick bool // -short runs it

	codecs                []string               // nil: all
	cannotSend            func(line.Record) bool // nil: it sends every record
	readsEmptyAsNull      bool
	hasNoTimestamps       bool // its producer always sends the present time
	hasNoTopicCreation    bool // by default, it does not ask for it
	hasNoTransactions     bool
	hasOnlyMembersOffsets bool // its transactions commit only what a member has read. Its own suite tests that
	neverRepeatsEndTxn    bool // a broken connection fails its commit
	hasNoAcks             bool // and it sends over any connection of a pool, so a held batch can be overtaken
}

// allCodecs is indexed by Kafka's number of the codec.
var allCodecs = []string{"none", "gzip", "snappy", "lz4", "zstd"}

// tools is where make installs the clients.
const tools = "../../../bin/tools/_kafka/"

var allClients = []client{
	{name: "java-4", command: java("java-4"), isQuick: true},
	{name: "confluent-kafka", command: python("python", "confluent.py"), isQuick: true},
	{name: "java-3", command: java("java-3")},
	{name: "kcat", command: golang("kcat"), isQuick: true, cannotSend: mixesNullAndEmpty, hasNoTimestamps: true, hasNoTransactions: true},
	{name: "kafka-python-3", command: python("python", "kafka_python.py"), isQuick: true, cannotSend: isRefusedByKafkaPython},
	{name: "franz-go", command: golang("franz-go"), hasNoTopicCreation: true, hasOnlyMembersOffsets: true},
	{name: "kafka-python-2", command: python("python-old", "kafka_python.py"), cannotSend: isRefusedByKafkaPython, hasNoTransactions: true},
	{name: "kafkajs", command: []string{"node", tools + "node/driver.mjs"}, isQuick: true, codecs: []string{"none", "gzip"}, cannotSend: hasNullHeader, neverRepeatsEndTxn: true},
	{name: "sarama", command: golang("sarama"), isQuick: true},
	{name: "kafka-go", command: golang("kafka-go"), hasNoAcks: true, readsEmptyAsNull: true, hasNoTopicCreation: true, hasNoTransactions: true},
}

func java(folder string) []string { return append([]string{"java"}, jvmArgs(folder, "Driver")...) }

func jvmArgs(folder, class string) []string {
	return []string{
		"-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "-Dorg.slf4j.simpleLogger.defaultLogLevel=warn",
		"-cp", tools + folder + ":" + tools + folder + "/jars/*", class,
	}
}

func python(folder, script string) []string {
	return []string{tools + folder + "/bin/python", "-B", "drivers/python/" + script}
}

func golang(name string) []string { return []string{tools + "golang", name} }

// mixesNullAndEmpty reports what kcat cannot send: its flag -Z applies to both the key and the value.
func mixesNullAndEmpty(r line.Record) bool {
	return len(r.Key)+len(r.Value) == 0 && (r.Key == nil) != (r.Value == nil)
}

func hasNullHeader(r line.Record) bool {
	return slices.ContainsFunc(r.Headers, func(h line.Header) bool { return h.Value == nil })
}

func isRefusedByKafkaPython(r line.Record) bool {
	return hasNullHeader(r) || r.Key == nil && r.Value == nil
}

func (c client) isJava() bool { return c.command[0] == "java" }

// jvm is held while a Java driver runs. Several JVMs that start together starve a small machine.
var jvm sync.Mutex

// clients returns the clients of this run.
func clients() []client {
	return slices.DeleteFunc(slices.Clone(allClients), func(c client) bool { return testing.Short() && !c.isQuick })
}

func clientNamed(name string) client {
	return allClients[slices.IndexFunc(allClients, func(c client) bool { return c.name == name })]
}

// peer returns the client that reads what c has written.
func (c client) peer() client {
	all := clients()
	i := slices.IndexFunc(all, func(other client) bool { return other.name == c.name })
	return all[(i+1)%len(all)]
}

// sendable returns the records that c can produce.
func (c client) sendable(records []line.Record) []line.Record {
	if c.cannotSend == nil {
		return records
	}
	return slices.DeleteFunc(slices.Clone(records), c.cannotSend)
}

// view returns the lines that c prints for the stored records.
func (c client) view(records []line.Record) []string {
	if !c.readsEmptyAsNull {
		return lines(records)
	}
	var seen []string
	for _, r := range records {
		r.Key = nullIfEmpty(r.Key)
		r.Value = nullIfEmpty(r.Value)
		r.Headers = slices.Clone(r.Headers)
		for i, h := range r.Headers {
			r.Headers[i].Value = nullIfEmpty(h.Value)
		}
		seen = append(seen, r.String())
	}
	return seen
}

func nullIfEmpty(b []byte) []byte {
	if len(b) == 0 {
		return nil
	}
	return b
}

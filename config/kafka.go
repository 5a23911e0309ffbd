package config

import (
	"net"
	"strings"

	"github.com/logd-io/logd/internal/base/net/lookup"
	"github.com/logd-io/logd/internal/wire/record"
)

// Kafka is the listener for Kafka's clients: docs/guides/kafka.md. It has the TLS and the tokens of the listener block.
type Kafka struct {
	// Each host:port to bind, like "127.0.0.1:9092". Behind a load balancer or a mapped port, add the address that clients
	// use: ":19092=localhost:19092". Empty: Kafka's protocol is off.
	Listen []string `hcl:"listen,optional"`
	// The largest batch, after decompression and with about 30 more bytes for each record. Other writers wait for such a
	// batch, so lower it if the nodes' links carry less than 4 MiB/s. With too low a value, clients must
	// split their batches, and some cannot.
	MaxBatchSize Size `hcl:"max_batch_size,optional"`
	// The number of partitions of a topic that a Kafka client creates without naming one. Clients see it as num.partitions.
	// Give all proxies the same value.
	DefaultPartitions int `hcl:"default_partitions,optional"`
}

// KafkaFlagUsage describes the flag -kafka, which sets kafka.listen.
const KafkaFlagUsage = "`address` for Kafka's clients: host:port, or host:port=advertised:port; repeatable. Default: none"

// SplitKafkaListen splits an entry of Kafka.Listen. advertised is empty if the entry has only an address.
func SplitKafkaListen(entry string) (address, advertised string) {
	address, advertised, _ = strings.Cut(entry, "=")
	return strings.TrimSpace(address), strings.TrimSpace(advertised)
}

// Check returns an *Error unless a proxy with the listener l can have these settings.
func (k Kafka) Check(l Listener) error {
	v := new(validator)
	v.kafka(k, l)
	return v.err()
}

func (v *validator) kafka(k Kafka, l Listener) {
	const path = "kafka.listen"
	if k.MaxBatchSize != 0 {
		checkRange(v, "kafka.max_batch_size", k.MaxBatchSize, 2*MiB, record.MaxKafkaBatch)
	}
	if k.DefaultPartitions != 0 {
		checkRange(v, "kafka.default_partitions", k.DefaultPartitions, 1, record.MaxPartitions)
	}
	taken := map[string]bool{l.Address: true}
	for _, entry := range k.Listen {
		address, advertised := SplitKafkaListen(entry)
		if strings.Contains(entry, "://") {
			v.add(path, "%q: write host:port without a scheme; the listener block decides about TLS and tokens", entry)
			continue
		}
		if err := checkHostPort(address, true); err != nil {
			v.add(path, "%v", err)
			continue
		}
		if taken[address] && !strings.HasSuffix(address, ":0") {
			v.add(path, "%q is bound twice: give each entry and listener.address a port of its own", address)
		}
		taken[address] = true
		if isExposed(address) && l.TLS.IsZero() && !l.AllowPlaintext {
			v.add(path, "%q can be reached from outside this machine, so it needs TLS: bind a loopback address like 127.0.0.1:9092, or add a tls block to listener; "+
				"behind a TLS load balancer, set token_file and allow_plaintext there", address)
		}
		if !strings.Contains(entry, "=") {
			continue
		}
		if err := checkHostPort(advertised, false); err != nil {
			v.add(path, "the advertised address: %v", err)
			continue
		}
		host, _, _ := net.SplitHostPort(advertised)
		v.advertisedHost(path, host)
	}
}

// isExposed reports whether address is a host:port that other machines can reach.
func isExposed(address string) bool {
	host, _, err := net.SplitHostPort(address)
	return err == nil && !lookup.IsLoopback(host)
}

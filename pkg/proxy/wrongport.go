package proxy

import (
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"strings"
)

// errNotKafkaPort marks the failed handshake of a Kafka client that was given listener.address.
var errNotKafkaPort = errors.New("this port does not serve Kafka's protocol")

// A request of Kafka's protocol begins with these big-endian numbers, and the client's id:
//
//	0      4         6         8                12                 14
//	│ size │ API key │ version │ correlation id │ length of the id │ id …
//
// The size counts the bytes after itself. A length of -1 means no id.
const (
	kafkaSizeBytes   = 4
	kafkaHeaderBytes = 14
)

// The API keys of the requests with which Kafka's clients begin a connection.
const (
	kafkaMetadata      = 3
	kafkaSASLHandshake = 17
	kafkaAPIVersions   = 18
)

// isKafkaSize returns whether prefix is only the size of a client's first request. Some clients send that in a write of
// its own.
func isKafkaSize(prefix []byte) bool {
	if len(prefix) != kafkaSizeBytes {
		return false
	}
	size := binary.BigEndian.Uint32(prefix)
	return kafkaHeaderBytes-kafkaSizeBytes <= size && size < 1<<20
}

// kafkaClientID returns as much of the client's id as prefix has, if these first bytes of a connection are a Kafka client's.
func kafkaClientID(prefix []byte) (id string, isKafka bool) {
	if len(prefix) < kafkaHeaderBytes || !isKafkaSize(prefix[:kafkaSizeBytes]) {
		return "", false
	}
	key := binary.BigEndian.Uint16(prefix[4:])
	if key != kafkaAPIVersions && key != kafkaMetadata && key != kafkaSASLHandshake {
		return "", false
	}
	size := int(binary.BigEndian.Uint32(prefix))
	length := max(0, int(int16(binary.BigEndian.Uint16(prefix[12:]))))
	if kafkaHeaderBytes+length > kafkaSizeBytes+size {
		return "", false
	}
	rest := prefix[kafkaHeaderBytes:]
	return string(rest[:min(length, len(rest))]), true
}

// kafkaRemedy says what the operator does for a Kafka client that has come to listener.address.
func (p *Proxy) kafkaRemedy() string {
	if len(p.kafkaListeners) == 0 {
		return "turn on Kafka's listener with -kafka or kafka.listen, and give the client that address"
	}
	var addresses []string
	for _, lis := range p.kafkaListeners {
		addresses = append(addresses, cmp.Or(lis.advertised, lis.Addr().String()))
	}
	return "give the client the address of kafka.listen, " + strings.Join(addresses, " or ")
}

// refuseKafka returns an error if prefix is the beginning of a Kafka client's connection. Kafka's protocol has no
// response that could tell the client, so only the log does.
func (g protocolDetector) refuseKafka(prefix []byte) error {
	id, isKafka := kafkaClientID(prefix)
	if !isKafka {
		return nil
	}
	return fmt.Errorf("the Kafka client %.64q has connected to listener.address, but %w: %s", id, errNotKafkaPort, g.kafkaRemedy)
}

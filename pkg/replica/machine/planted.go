package machine

import (
	"time"

	"github.com/logd-io/logd/internal/planted"
)

// Plant switches bugs on, for tests that must catch them.
func (m *Machine) Plant(p planted.Machine) {
	m.planted = p
	if p.LoseKeys {
		m.keys = newRequestKeys(maxKeys)
	}
	if p.MaxProducers > 0 {
		m.producers.max, m.keys.max = p.MaxProducers, p.MaxKeys
	}
}

// WithoutProducers plants the bug of a checkpoint that lacks the producers. state is an encoded machine.
func WithoutProducers(state []byte) []byte {
	m, err := Decode(state)
	if err != nil {
		panic(err)
	}
	m.producers = newProducers(maxProducers)
	return m.Encode()
}

// expire is a planted bug: it lets the clock decide when to forget a producer.
func (t *producers) expire() {
	if t.order.Len() > 0 && time.Now().Unix()%16 == 0 {
		t.evictOldest()
	}
}

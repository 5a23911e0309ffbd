package machine

import "github.com/logd-io/logd/pkg/record"

// maxKeys is how many request keys the machine remembers: the newest ones in the log.
const maxKeys = 65536

// requestKeys remembers the offsets of the newest keyed records. When it is full, it evicts the oldest key.
type requestKeys struct {
	byKey map[[16]byte]record.Offset
	ring  [][16]byte // keys in log order, starting at ring[head]; full once len == max
	head  int        // index of the oldest key once the ring is full
	max   int
}

func newRequestKeys(max int) *requestKeys {
	return &requestKeys{byKey: make(map[[16]byte]record.Offset), max: max}
}

func (k *requestKeys) find(key [16]byte) (offset record.Offset, ok bool) {
	offset, ok = k.byKey[key]
	return offset, ok
}

// add remembers a key, unless it is known.
func (k *requestKeys) add(key [16]byte, offset record.Offset) {
	if _, known := k.byKey[key]; known {
		return
	}
	if len(k.ring) < k.max {
		k.ring = append(k.ring, key)
	} else {
		delete(k.byKey, k.ring[k.head])
		k.ring[k.head] = key
		k.head = (k.head + 1) % k.max
	}
	k.byKey[key] = offset
}

// each calls f for every key, oldest first.
func (k *requestKeys) each(f func(key [16]byte, offset record.Offset)) {
	for i := range k.ring {
		key := k.ring[(k.head+i)%len(k.ring)]
		f(key, k.byKey[key])
	}
}

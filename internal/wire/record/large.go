package record

// A record is large if it does not fit a part of MaxProduceBatch bytes. Only Kafka's clients write such records, from
// format 5 on, and only to topics whose max.message.bytes allows it. A large record is always a part of its own.
const (
	// MaxLargeBytes is the size of the largest record of a Kafka client, with key and headers. Twice as much would fit
	// neither a batch, nor the messages that proxies and mirrors accept.
	MaxLargeBytes = 8 << 20
	// MaxLargePart is the size of the largest stored part. It has space for the headers that the leader adds to a record
	// of an append-only topic, and to a dead letter.
	MaxLargePart = MaxLargeBytes + 64<<10
)

// IsLarge reports whether a record, or a part with one record, of that many bytes exceeds what format 4 can store.
func IsLarge(size int) bool { return size > MaxProduceBatch }

// ValueField returns the value of a record, as a slice of rec.
func ValueField(rec []byte) []byte { return bytesField(rec, fieldValue) }

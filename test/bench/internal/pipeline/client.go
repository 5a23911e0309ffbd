package pipeline

import (
	"io"
	"os"

	"github.com/logd-io/logd/test/bench/internal/work"
)

// windowBlocks is how many blocks a writer has in flight.
const windowBlocks = 32

// Write sends values to a relay while more returns true, and waits for their acknowledgements.
func Write(relay io.ReadWriter, v work.Values, more func(sent int) bool) (sent int, err error) {
	var b, ack block
	for inFlight := 0; inFlight > 0 || more(sent); {
		if inFlight < windowBlocks && more(sent) {
			b, sent = fill(b, v, sent, more)
			_, err = relay.Write(b)
			inFlight++
		} else {
			ack, err = readBlock(ack, relay)
			inFlight--
		}
		if err != nil {
			return 0, err
		}
	}
	return sent, nil
}

// Read lends the records that a relay sends to more, until that returns false.
func Read(relay io.Reader, more func(value []byte) bool) (err error) {
	var b, plain block
	for {
		b, err = readBlock(b, relay)
		if err != nil {
			return err
		}
		records := b
		if b.isCompressed() {
			plain, err = b.decompress(plain)
			if err != nil {
				return err
			}
			records = plain
		}
		if wantsMore, err := records.walk(more); !wantsMore {
			return err
		}
	}
}

// WriteFile stores at least the first n values for a Source.
func WriteFile(path string, v work.Values, n int, compresses bool) error {
	var period []byte
	for next := 0; next < v.Period(); {
		var b block
		b, next = fill(nil, v, next, work.UpTo(v.Period()))
		if compresses {
			b = b.compress(nil)
		}
		b.seal()
		period = append(period, b...)
	}
	file, err := os.Create(path)
	if err != nil {
		return err
	}
	defer file.Close()
	for stored := 0; stored < n; stored += v.Period() {
		if _, err := file.Write(period); err != nil {
			return err
		}
	}
	return file.Sync()
}

package httpdoor

import (
	"bytes"
	"net/http"
	"sync"
)

// An item of a JSON text can be three bytes long, and take a hundred times that while it is decoded.
const (
	manyItems = 4 << 10
	maxItems  = 128 << 10 // twice the records of the largest batch
)

// decodeBudget bounds the memory of all JSON decoders of a door.
type decodeBudget struct {
	turn sync.Mutex // held while a text with more than manyItems is decoded
}

// run calls decode, unless text has too many items. Texts with many items are decoded one at a time.
func (d *decodeBudget) run(text []byte, decode func() error) error {
	switch {
	case bytes.Count(text, []byte{','}) <= manyItems:
	case countCommas(text) > maxItems:
		return invalidAs(http.StatusRequestEntityTooLarge, "the JSON text has more than %d fields and list items", maxItems)
	default:
		d.turn.Lock()
		defer d.turn.Unlock()
	}
	return decode()
}

// countCommas returns how many commas a JSON text has outside its strings.
func countCommas(text []byte) (n int) {
	for i, quoted := 0, false; i < len(text); i++ {
		switch c := text[i]; {
		case c == '\\':
			i++
		case c == '"':
			quoted = !quoted
		case c == ',' && !quoted:
			n++
		}
	}
	return n
}

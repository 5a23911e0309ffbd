package httpdoor

import (
	"bytes"
	"net/http"
	"sync"

	"github.com/logd-io/logd/internal/wire/recordjson"
)

// manyItems is the number of fields and list items from which decoding a JSON text takes much memory.
const manyItems = 4 << 10

// decodeBudget bounds the memory of all JSON decoders of the HTTP API.
type decodeBudget struct {
	turn sync.Mutex // held while a text with more than manyItems is decoded
}

// run calls decode in its turn, unless text has too many items.
func (d *decodeBudget) run(text []byte, decode func() error) error {
	// Decoded items take a hundred times their text, which the body's reservation does not cover.
	if err := recordjson.CheckItems(text); err != nil {
		return invalidAs(http.StatusRequestEntityTooLarge, "%v", err)
	}
	release := d.takeTurn(text)
	defer release()
	return decode()
}

// takeTurn waits until text may be decoded. Texts with many items are decoded one at a time.
func (d *decodeBudget) takeTurn(text []byte) (release func()) {
	if bytes.Count(text, []byte{','}) <= manyItems {
		return func() {}
	}
	d.turn.Lock()
	return d.turn.Unlock
}

package produce

import (
	"errors"
	"fmt"
	"io"

	"github.com/logd-io/logd/internal/wire/recordjson"
)

// documents yields a piece for each JSON document of r, or for each element of its arrays.
func (p Parser) documents(r io.Reader) pieces {
	stream := recordjson.NewStream(r)
	unit := "document"
	values := stream.Documents()
	if p.Format == Array {
		unit = "element"
		values = stream.Elements(p.ArrayField)
	}
	return func(yield func(piece, error) bool) {
		at := origin{unit: unit}
		for text, err := range values {
			at.number++
			at.line = stream.Line()
			switch {
			case errors.Is(err, recordjson.ErrNotArray):
				err = fmt.Errorf("%w; for an array inside an object, add -array-field; for a record per document, use -input documents", err)
			case p.Format == Array:
			case errors.Is(err, recordjson.ErrTooLarge):
				err = fmt.Errorf("%w; for a record per element, use -input array, with -array-field if the array is inside an object", err)
			case at.number == 1 && err == nil && text[0] == '[':
				p.Warnf("document 1 is an array, which becomes one record: for a record per element, use -input array")
			}
			if !yield(piece{at, func() (recordjson.Line, error) { return p.Fields.Line(text) }}, err) {
				return
			}
		}
	}
}

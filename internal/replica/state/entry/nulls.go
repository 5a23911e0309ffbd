package entry

import (
	"fmt"

	"github.com/logd-io/logd/internal/replica/state/row"
	"github.com/logd-io/logd/internal/wire/record"
)

// The control entry by which an import keeps the null values of its file. Only an import writes it, and that log ends in format 6.
//
//	kept nulls  type 21 | the message of KeptNulls.fields
const controlKeptNulls = 21

// KeptNulls makes a partition's null values below End stay values. It precedes their append. See manifest.Nulls.
type KeptNulls struct {
	Topic string
	End   record.Offset
}

func (k *KeptNulls) fields(c *row.Codec) {
	c.String(1, &k.Topic)
	row.Int(c, 2, &k.End)
}

// KeepNulls returns the control entry of k.
func KeepNulls(k KeptNulls) []byte {
	return row.Append([]byte{kindControl, controlKeptNulls}, &k, (*KeptNulls).fields)
}

func decodeKeptNulls(body []byte) (Control, error) {
	k := new(KeptNulls)
	if err := row.Read(body, k, (*KeptNulls).fields); err != nil {
		return Control{}, fmt.Errorf("%w: control entry of type %d", ErrMalformed, controlKeptNulls)
	}
	return Control{KeptNulls: k}, nil
}

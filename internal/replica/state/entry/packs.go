package entry

import (
	"fmt"

	"github.com/logd-io/logd/internal/replica/state/manifest"
	"github.com/logd-io/logd/internal/replica/state/row"
)

// The control entries about packs, from format 3 on.
//
//	swap   type 14 | the message of manifest.Swap
//	erase  type 15 | the message of manifest.Erase
//	bucket type 18 | the message of manifest.Bucket
const (
	controlSwap   = 14
	controlErase  = 15
	controlBucket = 18
)

// Swap returns the control entry that changes the manifest.
func Swap(s *manifest.Swap) []byte {
	return row.Append([]byte{kindControl, controlSwap}, s, (*manifest.Swap).Fields)
}

// Erase returns the control entry of an erasure with at most manifest.MaxRanges ranges.
func Erase(e *manifest.Erase) []byte {
	return row.Append([]byte{kindControl, controlErase}, e, (*manifest.Erase).Fields)
}

// SetBucket returns the control entry that replaces the state of the bucket.
func SetBucket(b *manifest.Bucket) []byte {
	return row.Append([]byte{kindControl, controlBucket}, b, (*manifest.Bucket).Fields)
}

func decodePacks(typ byte, body []byte) (c Control, err error) {
	switch typ {
	case controlSwap:
		c.Swap = new(manifest.Swap)
		err = row.Read(body, c.Swap, (*manifest.Swap).Fields)
	case controlBucket:
		c.Bucket = new(manifest.Bucket)
		err = row.Read(body, c.Bucket, (*manifest.Bucket).Fields)
	default:
		c.Erase = new(manifest.Erase)
		err = row.Read(body, c.Erase, (*manifest.Erase).Fields)
	}
	if err != nil {
		return Control{}, fmt.Errorf("%w: control entry of type %d", ErrMalformed, typ)
	}
	return c, nil
}

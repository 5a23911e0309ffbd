package config

import (
	"errors"
	"math"
	"strconv"

	"github.com/logd-io/logd/internal/base/syntax"
	"github.com/logd-io/logd/internal/wire/record"
)

// Size is a number of bytes, written "64MiB" in a file.
type Size int64

const (
	KiB Size = 1 << 10
	MiB Size = 1 << 20
	GiB Size = 1 << 30

	// MaxRecordSize is the largest record there can be: 1 MiB less 4 KiB.
	MaxRecordSize Size = record.MaxBytes
)

// ParseSize parses a size such as "64MiB", "512 KiB", "100B" or a plain number of bytes. It
// accepts only binary units: "MB" is an error.
func ParseSize(s string) (Size, error) {
	n, err := syntax.ParseSize(s)
	if errors.Is(err, strconv.ErrRange) {
		return 0, &overflowError{strconv.Quote(s), math.MaxInt64, maxSizeText}
	}
	return Size(n), err
}

// String writes the size in the largest unit that divides it.
func (s Size) String() string { return syntax.ExactSize(int64(s)) }

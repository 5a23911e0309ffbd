package syntax

import (
	"errors"
	"fmt"
	"math"
	"strconv"
	"strings"
)

// Size returns a size like "1.5 MiB".
func Size(bytes uint64) string {
	text := fmt.Sprintf("%d B", bytes)
	n := float64(bytes)
	for _, unit := range []string{"KiB", "MiB", "GiB", "TiB", "PiB"} {
		n /= 1024
		if n >= 1 {
			text = fmt.Sprintf("%.1f %s", n, unit)
		}
	}
	return text
}

// CompactSize returns a size like "1.5MiB", for output that scripts split at spaces.
func CompactSize(bytes uint64) string { return strings.ReplaceAll(Size(bytes), " ", "") }

// sizeUnits lists the units, the largest first.
var sizeUnits = []struct {
	suffix string
	bytes  int64
}{{"TiB", 1 << 40}, {"GiB", 1 << 30}, {"MiB", 1 << 20}, {"KiB", 1 << 10}, {"B", 1}}

// ParseSize parses a size such as "64MiB", "512 KiB", "100B" or a plain number of bytes. For a size of 2^63 or more, the
// error wraps strconv.ErrRange.
func ParseSize(s string) (uint64, error) {
	text := strings.TrimSpace(s)
	unit := uint64(1)
	for _, u := range sizeUnits {
		if rest, ok := strings.CutSuffix(text, u.suffix); ok {
			text = rest
			unit = uint64(u.bytes)
			break
		}
	}
	n, err := strconv.ParseUint(strings.TrimSpace(text), 10, 63)
	if errors.Is(err, strconv.ErrRange) || err == nil && n > math.MaxInt64/unit {
		return 0, fmt.Errorf("%q is 2^63 bytes or more: %w", s, strconv.ErrRange)
	}
	if err != nil {
		return 0, fmt.Errorf("%q is not a size: write a whole number with B, KiB, MiB, GiB or TiB, like \"64MiB\"", s)
	}
	return n * unit, nil
}

// ExactSize returns a size in the largest unit that divides it, like "1536KiB".
func ExactSize(bytes int64) string {
	for _, u := range sizeUnits {
		if bytes != 0 && bytes%u.bytes == 0 {
			return strconv.FormatInt(bytes/u.bytes, 10) + u.suffix
		}
	}
	return "0B"
}

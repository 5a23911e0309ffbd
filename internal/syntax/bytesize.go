package syntax

import (
	"fmt"
	"strings"
)

// Size returns a size like "1.5 MiB".
func Size(bytes uint64) string {
	text, n := fmt.Sprintf("%d B", bytes), float64(bytes)
	for _, unit := range []string{"KiB", "MiB", "GiB", "TiB", "PiB"} {
		if n /= 1024; n >= 1 {
			text = fmt.Sprintf("%.1f %s", n, unit)
		}
	}
	return text
}

// CompactSize returns a size like "1.5MiB", for output that scripts split at spaces.
func CompactSize(bytes uint64) string { return strings.ReplaceAll(Size(bytes), " ", "") }

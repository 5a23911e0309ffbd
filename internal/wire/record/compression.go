package record

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
)

// Compression says whether the leader compresses a topic's records before it replicates them. Packs are compressed in
// either case. The values are those of log.v1.Compression.
type Compression uint8

// The values of Compression.
const (
	NoCompression Compression = iota
	Zstd
)

var compressionNames = [...]string{"none", "zstd"}

func (c Compression) String() string {
	if int(c) < len(compressionNames) {
		return compressionNames[c]
	}
	return strconv.Itoa(int(c))
}

// ParseCompression is the inverse of Compression.String. It returns an *InvalidError for any other text.
func ParseCompression(text string) (Compression, error) {
	if i := slices.Index(compressionNames[:], strings.ToLower(strings.TrimSpace(text))); i >= 0 {
		return Compression(i), nil
	}
	return 0, &InvalidError{Field: "compression", Why: fmt.Sprintf(`must be "zstd" or "none", not %.40q`, text)}
}

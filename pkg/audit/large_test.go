package audit

import (
	"bytes"
	"fmt"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// JSON needs six bytes for each of these characters.
func TestTheLineOfALargeRecordIsRead(t *testing.T) {
	const size = 3 << 20
	line := fmt.Sprintf(`{"offset":0,"append_time":"2024-03-01T00:00:00Z","value":"%s"}`, strings.Repeat(`\u0001`, size))
	read := 0
	for r, err := range ReadLines(strings.NewReader(line)) {
		require.NoError(t, err)
		require.Equal(t, size, bytes.Count(r.GetValue(), []byte{1}))
		read++
	}
	require.Equal(t, 1, read)
}

package produce

import (
	"fmt"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/wire/record"
)

// logd consume prints the large records of Kafka's clients, but no native write can copy them.
func TestACopyStopsAtTheLineOfALargeRecord(t *testing.T) {
	for _, size := range []int{record.MaxProduceBatch, record.MaxLargeBytes} {
		input := fmt.Sprintf(`{"value":"small"}`+"\n"+`{"value":"%s"}`+"\n", strings.Repeat("x", size))
		var errs []error
		for _, err := range (Parser{Format: JSON}).Read(strings.NewReader(input)) {
			errs = append(errs, err)
		}
		require.Len(t, errs, 2)
		require.NoError(t, errs[0])
		require.ErrorContains(t, errs[1], "line 2: ")
		require.ErrorContains(t, errs[1], fmt.Sprint(record.MaxBytes, " bytes"))
	}
}

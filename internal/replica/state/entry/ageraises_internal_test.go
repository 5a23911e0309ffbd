package entry

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func TestFurtherRaisesOfAnAgeHideNoHold(t *testing.T) {
	var raises *AgeRaises
	require.Nil(t, raises.After(0, AgeRaise{Time: 1, Age: time.Hour}), "a first age keeps less")
	require.Nil(t, raises.After(time.Hour, AgeRaise{Time: 1, Age: time.Minute}))
	raises = raises.After(time.Hour, AgeRaise{Time: 2})
	for i := range int64(2 * maxAgeRaises) {
		raises = raises.After(time.Second, AgeRaise{Time: 10 + i, Age: time.Minute, Next: 7})
	}
	require.Len(t, raises.List(), maxAgeRaises)
	require.Equal(t, AgeRaise{Time: 2, Next: 7}, raises.List()[0])
}

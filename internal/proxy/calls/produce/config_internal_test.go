package produce

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/config"
)

func TestDefaultsMatchPackageConfig(t *testing.T) {
	want, got := config.DefaultProxy().Produce, Config{}.withDefaults()
	require.Equal(t, want.MaxHeld, got.HoldRecords)
	require.EqualValues(t, want.MaxHeldBytes, got.HoldBytes)
}

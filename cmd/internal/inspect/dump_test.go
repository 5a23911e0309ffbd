package inspect

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestEveryActionHasAName(t *testing.T) { require.NotContains(t, markActions, "") }

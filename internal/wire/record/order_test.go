package record_test

import (
	"cmp"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/wire/record"
)

func TestCompareTopics(t *testing.T) {
	sorted := strings.Split(" a a\x00 a.dead a10 a2 a2:1 a: a:0 a:1 a:1\x00 a:1.dead a:2 a:10 a:10.dead a:99 a:100 a; aX b:1", " ")
	for i, a := range sorted {
		for j, b := range sorted {
			require.Equal(t, cmp.Compare(i, j), record.CompareTopics(a, b), "%q and %q", a, b)
		}
	}
}

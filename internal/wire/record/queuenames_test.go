package record_test

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/wire/record"
)

func TestQueueNamesKeepTheNewest(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	var names record.QueueNames
	var want []string
	for range 2000 {
		n := random.IntN(300)
		name := fmt.Sprint(strings.Repeat("q", n%100), n)
		names = names.With(name)
		want = append(slices.DeleteFunc(want, func(other string) bool { return other == name }), name)
		for len(strings.Join(want, " ")) > record.MaxQueueNames {
			want = want[1:]
		}
		require.Equal(t, want, names.All())
		require.True(t, names.Has(name))
		require.False(t, names.Has("q"), "a part of a name is no name")
	}
	require.NoError(t, names.Check())
	require.Error(t, (names + names).Check())
	require.Error(t, record.QueueNames("a b/c").Check())
}

func FuzzQueueNames(f *testing.F) {
	f.Add("mail crm")
	f.Fuzz(func(t *testing.T, text string) {
		if names := record.QueueNames(text); names.Check() == nil {
			require.NoError(t, names.With("mail").Check())
			require.True(t, names.With("mail").Has("mail"))
		}
	})
}

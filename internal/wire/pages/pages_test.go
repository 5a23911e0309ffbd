package pages_test

import (
	"errors"
	"io"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/wire/pages"
)

type list = []int

var errBroken = errors.New("broken")

func TestNoPageFollowsAFailedOne(t *testing.T) {
	var sent []list
	w := pages.NewWriter(new(list), 20, func(page *list) error {
		sent = append(sent, *page)
		if len(sent) == 2 {
			return errBroken
		}
		return nil
	})
	for i := range 9 {
		page := w.Page(10)
		*page = append(*page, i)
	}
	require.ErrorIs(t, w.Close(), errBroken)
	require.Equal(t, []list{{0, 1}, {2, 3}}, sent)
}

func TestJoinNeedsTheRegularEnd(t *testing.T) {
	join := func(end error) (*list, error) {
		n := 0
		return pages.Join(func() (*list, error) {
			n++
			if n > 2 {
				return nil, end
			}
			return &list{n}, nil
		}, func(whole, page *list) { *whole = append(*whole, *page...) })
	}
	whole, err := join(io.EOF)
	require.NoError(t, err)
	require.Equal(t, &list{1, 2}, whole)
	_, err = join(errBroken)
	require.ErrorIs(t, err, errBroken)
}

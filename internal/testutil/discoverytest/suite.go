package discoverytest

import (
	"context"
	"errors"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/pkg/discovery"
)

// bound ends a test on a machine that hangs. It says nothing about speed.
const bound = 20 * time.Second

// Suite describes a source that can send a set at once.
type Suite struct {
	// New returns a source that will send First, which is not empty.
	New   func(t *testing.T) discovery.Source
	First []discovery.Node
}

// Run runs the suite.
func (s Suite) Run(t *testing.T) {
	start := func(t *testing.T, src discovery.Source) (up chan []discovery.Node, stop func() error) {
		ctx, cancel := context.WithCancelCause(context.Background())
		up = make(chan []discovery.Node) // unbuffered: a source must cope with a busy receiver
		done := make(chan error, 1)
		go func() { done <- src.Run(ctx, up) }()
		cause := errors.New("enough")
		stop = func() error {
			cancel(cause)
			limit, release := context.WithTimeout(context.Background(), bound)
			defer release()
			select {
			case err := <-done:
				if !errors.Is(err, cause) {
					return errors.Join(errors.New("the source did not return the cause"), err)
				}
				return nil
			case <-limit.Done():
				return errors.New("the source does not stop")
			}
		}
		t.Cleanup(func() { cancel(cause) })
		return up, stop
	}
	receive := func(t *testing.T, up chan []discovery.Node) []discovery.Node {
		limit, release := context.WithTimeout(context.Background(), bound)
		defer release()
		select {
		case set := <-up:
			return set
		case <-limit.Done():
			t.Fatal("the source sends nothing")
			return nil
		}
	}

	t.Run("sends the whole set at once, sorted, without duplicates", func(t *testing.T) {
		up, stop := start(t, s.New(t))
		set := receive(t, up)
		require.Equal(t, s.First, set)
		require.Equal(t, discovery.Set(slices.Clone(set)), set)
		require.NoError(t, stop())
	})
	t.Run("stops while its send is blocked", func(t *testing.T) {
		_, stop := start(t, s.New(t))
		require.NoError(t, stop())
	})
	t.Run("stops while nothing changes", func(t *testing.T) {
		up, stop := start(t, s.New(t))
		receive(t, up)
		require.NoError(t, stop())
	})
	t.Run("the receiver owns the set it got", func(t *testing.T) {
		src := s.New(t)
		up, stop := start(t, src)
		clear(receive(t, up))
		require.NoError(t, stop())
		up, stop = start(t, src)
		require.Equal(t, s.First, receive(t, up))
		require.NoError(t, stop())
	})
}

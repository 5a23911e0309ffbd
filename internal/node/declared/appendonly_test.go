package declared_test

import (
	"context"
	"errors"
	"net"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/config"
	"github.com/logd-io/logd/internal/replica"
	"github.com/logd-io/logd/internal/replica/state/machine"
	"github.com/logd-io/logd/internal/testutil"
	"github.com/logd-io/logd/internal/testutil/memfs"
	"github.com/logd-io/logd/internal/wire/record"
)

func withReplica(t *testing.T, test func(*testing.T, *replica.Replica)) {
	testutil.Bubble(t, func(t *testing.T) {
		r, err := replica.Open(replica.Config{
			ID: self, FS: memfs.New(), Dir: "data", SegmentBytes: 1 << 20,
			Dial: func(context.Context, string) (net.Conn, error) { return nil, errors.ErrUnsupported },
		})
		require.NoError(t, err)
		var running sync.WaitGroup
		running.Go(func() { _ = r.Run(t.Context()) }) // if it ends early, the calls fail
		defer running.Wait()
		defer func() { require.NoError(t, r.Close()) }()
		require.NoError(t, r.Bootstrap(t.Context(), "5f0e0d0c-0b0a-4908-8706-050403020100", []string{self}))
		time.Sleep(10 * time.Second)
		test(t, r)
	})
}

func TestABlockThatCannotBeAppliedWhole(t *testing.T) {
	type settings = record.TopicConfig
	suspended := settings{AppendOnly: true, RetainAge: machine.SuspendedAppendOnlyAge}
	for _, c := range []struct {
		age          time.Duration
		stored, want settings
		why          string
		isPaused     bool
	}{
		{time.Hour, settings{RetainSize: 9}, settings{RetainSize: 9, RetainAge: time.Hour}, "retention is paused", true},
		{time.Hour, suspended, suspended, "a salvage has suspended", false},
	} {
		withReplica(t, func(t *testing.T, r *replica.Replica) {
			require.NoError(t, r.CreateTopic(t.Context(), "audit", c.stored, 0))
			block := config.Topic{Name: "audit", AppendOnly: true, RetainAge: c.age}
			p := policyOf(self, block)
			p.Replica = r
			agreed, _ := p.Topic("audit")
			require.ErrorContains(t, p.ApplyBlock(t.Context(), block, agreed), c.why)
			got, err := r.Topics().Find("audit")
			require.NoError(t, err)
			require.Equal(t, c.want, got.Config)
			require.Equal(t, c.isPaused, len(p.OutdatedTopics()) > 0)
		})
	}
}

package dispatch_test

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/replica/leader/dispatch"
	"github.com/logd-io/logd/internal/replica/state/entry"
	"github.com/logd-io/logd/internal/replica/state/machine"
	"github.com/logd-io/logd/internal/wire/record"
)

// crowdedRaft lets other queues be used while the creation of mail is in flight.
type crowdedRaft struct{ *leader }

func (r crowdedRaft) Change(ctx context.Context, c entry.ConsumerChange) (machine.Verdict, error) {
	for i := 0; c.Consumer == mail && i < 20; i++ {
		other := record.Consumer{Topic: mail.Topic, Name: fmt.Sprint("q", i), Queue: true}
		require.Error(r.t, r.change(other, dispatch.Change{Op: entry.Configure, Fields: record.SetsRateLimit}))
	}
	return r.leader.Change(ctx, c)
}

func TestAQueueThatIsCreatedAmidOthersHasItsFirstToken(t *testing.T) {
	withLeader(t, func(_ *testing.T, l *leader) {
		l.d = dispatch.New(crowdedRaft{l}, l.topics)
		l.d.Lead(l.term)
		l.fill(2)
		l.setRate(1, time.Hour)
		l.receive(all, "0/1")
	})
}

package declared_test

import (
	"context"
	"errors"
	"net"
	"sync"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/config"
	"github.com/logd-io/logd/internal/base/observe/events"
	"github.com/logd-io/logd/internal/node/declared"
	"github.com/logd-io/logd/internal/replica"
	"github.com/logd-io/logd/internal/testutil"
	"github.com/logd-io/logd/internal/testutil/memfs"
	"github.com/logd-io/logd/internal/wire/record"
)

const self, second, third = "a.00000001", "b.00000002", "c.00000003"

// oneOfThree is a single replica that claims two more voters.
type oneOfThree struct{ *replica.Replica }

func (oneOfThree) View() replica.View {
	return replica.View{IsLeader: true, Peers: []replica.Peer{{ID: self, Voter: true}, {ID: second, Voter: true}, {ID: third, Voter: true}}}
}

func policyOf(id string, blocks ...config.Topic) *declared.Policy {
	return declared.New(id, &config.Node{Declared: blocks}, time.Now, events.New(), hclog.NewNullLogger())
}

func TestANewLeaderDeletesNothingBeforeAMajorityHasReported(t *testing.T) {
	testutil.Bubble(t, func(t *testing.T) {
		r, err := replica.Open(replica.Config{
			ID: self, FS: memfs.New(), Dir: "data", SegmentBytes: 1 << 20, FirstFormat: replica.Format,
			Dial: func(context.Context, string) (net.Conn, error) { return nil, errors.ErrUnsupported },
		})
		require.NoError(t, err)
		var running sync.WaitGroup
		running.Go(func() { _ = r.Run(t.Context()) }) // if it ends early, the calls fail
		defer running.Wait()
		defer func() { require.NoError(t, r.Close()) }()
		require.NoError(t, r.Bootstrap(t.Context(), "5f0e0d0c-0b0a-4908-8706-050403020100", []string{self}))
		time.Sleep(10 * time.Second)
		require.NoError(t, r.CreateTopic(t.Context(), "audit", record.TopicConfig{RetainAge: time.Hour}, 0))
		part := record.Part{Topic: "audit", Count: 1, Records: record.AppendToBatch(nil, nil)}
		pending, err := r.Submit(replica.Batch{Count: 1, Parts: []record.Part{part}, Timestamp: time.Now().UnixNano()})
		require.NoError(t, err)
		_, err = pending.Wait(t.Context())
		require.NoError(t, err)

		p := policyOf(self)
		p.Replica = oneOfThree{r}
		require.Contains(t, p.OutdatedTopics(), "audit")
		require.Empty(t, p.Unapplied())

		p.Note(second, policyOf(second, config.Topic{Name: "audit", RetainAge: 9 * time.Hour}).Report())
		require.Contains(t, p.OutdatedTopics(), "audit")
		require.Contains(t, p.Unapplied(), "audit")

		p.Note(third, policyOf(third).Report())
		require.Empty(t, p.OutdatedTopics())
	})
}

func TestANodeThatCannotCountItsRecordsWarnsOfEveryChange(t *testing.T) {
	r, err := replica.Open(replica.Config{ID: self, FS: memfs.New(), Dir: "data", SegmentBytes: 1 << 20})
	require.NoError(t, err)
	defer func() { require.NoError(t, r.Close()) }()
	p := policyOf(self)
	p.Replica = r
	require.Empty(t, p.WarnOfLosses(&config.Node{}))
	warnings := p.WarnOfLosses(&config.Node{Declared: []config.Topic{{Name: "audit", RetainAge: time.Hour}}})
	require.Len(t, warnings, 1)
	require.Contains(t, warnings[0], "cannot tell which records")
}

package drift

import (
	"context"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/base/observe/events"
	"github.com/logd-io/logd/internal/cluster/membership"
	"github.com/logd-io/logd/internal/testutil"
)

// fakeNode is the rules and the gossip of the node n1.
type fakeNode struct {
	mu     sync.Mutex
	digest string
	others []membership.Member
	tags   membership.Tags
}

func (f *fakeNode) withLock(do func()) {
	f.mu.Lock()
	defer f.mu.Unlock()
	do()
}

func (f *fakeNode) Digest() (digest string) {
	f.withLock(func() { digest = f.digest })
	return digest
}

func (f *fakeNode) Members() (all []membership.Member) {
	f.withLock(func() { all = append(slices.Clone(f.others), node("n1", f.tags.Policy)) })
	return all
}

func (f *fakeNode) SetTags(edit func(*membership.Tags)) { f.withLock(func() { edit(&f.tags) }) }

func node(name, digest string) membership.Member {
	return membership.Member{ID: name + ".00000001", Role: membership.RoleStorage, State: membership.Alive, Policy: digest}
}

func watchOf(f *fakeNode, log *testutil.Log) *Watch {
	return &Watch{ID: "n1.00000001", Rules: f, Gossip: f, Events: events.New(), Logger: hclog.New(&hclog.LoggerOptions{Output: log})}
}

func TestWhichNodesDiffer(t *testing.T) {
	const differ = "the nodes' acl policies differ: "
	down := node("n3", "b")
	down.State = membership.Failed
	proxy := membership.Member{ID: "p", Role: membership.RoleProxy, State: membership.Alive}
	for name, tc := range map[string]struct {
		others    []membership.Member
		want      []string
		isOutlier bool
	}{
		"alone":          {[]membership.Member{proxy}, nil, false},
		"a node is down": {[]membership.Member{node("n2", "a"), down}, nil, false},
		"new nodes":      {[]membership.Member{node("n2", ""), node("n3", "")}, nil, false},
		"another":        {[]membership.Member{node("n2", "a"), node("n3", "none")}, []string{differ + "a on n1, n2; none on n3"}, false},
		"this node":      {[]membership.Member{node("n2", "b"), node("n3", "b")}, []string{differ + "a on n1; b on n2, n3"}, true},
		"a tie":          {[]membership.Member{node("n2", "b"), node("n3", "")}, []string{differ + "a on n1; b on n2"}, true},
	} {
		w := watchOf(&fakeNode{digest: "a", others: tc.others}, new(testutil.Log))
		require.Equal(t, tc.want, w.Warnings(), name)
		require.Equal(t, tc.isOutlier, w.compare().isOutlier(), name)
	}
}

func TestOnlyALastingDifferenceIsAWarning(t *testing.T) {
	testutil.Bubble(t, func(t *testing.T) {
		f := &fakeNode{digest: "a", others: []membership.Member{node("n2", "a")}}
		log := new(testutil.Log)
		ctx, cancel := context.WithCancel(t.Context())
		ended := make(chan error)
		go func() { ended <- watchOf(f, log).Run(ctx) }()
		// roll changes this node's policy, and that of the other node after a delay.
		roll := func(digest string, delay time.Duration) {
			f.withLock(func() { f.digest = digest })
			time.Sleep(delay)
			require.Equal(t, digest, f.Members()[1].Policy)
			f.withLock(func() { f.others[0].Policy = digest })
			time.Sleep(time.Minute)
		}
		roll("b", 5*time.Second)
		require.Empty(t, log.String())

		roll("c", 10*time.Minute)
		roll("d", 10*time.Minute)
		require.Len(t, log.With("[INFO]", "policies differ"), 2)
		require.Len(t, log.With("[INFO]", "same acl policy again"), 2)
		require.Empty(t, log.With("[WARN]"))

		roll("e", 40*time.Minute)
		require.Len(t, log.With("[WARN]", "still differ", "d on n2; e on n1"), 2)
		cancel()
		require.NoError(t, <-ended)
	})
}

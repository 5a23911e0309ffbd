// Package resttest waits until packing and retention are at rest in a whole cluster. Package atrest says what that means.
//
// It serves replicas in virtual time, clusters in the test's process, and real programs:
//
//	resttest.Await(ctx, replica1.ObserveRest, replica2.ObserveRest)
//	resttest.Await(ctx, resttest.At(admin1), resttest.At(admin2))
//	resttest.Cluster(t, devCluster.Nodes())
package resttest

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/base/atrest"
	"github.com/logd-io/logd/internal/base/wait"
	"github.com/logd-io/logd/internal/testutil"
)

// timeout is for a cluster that never comes to rest. It is no claim about speed.
const timeout = 3 * time.Minute

// Node observes one node.
type Node func(context.Context) atrest.Observation

// At returns the node with that admin address.
func At(admin string) Node {
	return func(ctx context.Context) (o atrest.Observation) {
		page, err := testutil.Fetch(ctx, testutil.OneShot(), "http://"+admin+atrest.Path)
		if err == nil && page.Code != http.StatusOK {
			err = fmt.Errorf("%s%s has the status %d", admin, atrest.Path, page.Code)
		}
		if err == nil {
			err = json.Unmarshal([]byte(page.Body), &o)
		}
		if err != nil {
			return atrest.Observation{Busy: err.Error()}
		}
		return o
	}
}

// Await returns once all the nodes are at rest with the same replicated state. One of them must lead. The nodes have
// then done all that is due because of the calls that were acknowledged before. That takes a second or two even if
// nothing is due, and may never happen while clients keep writing.
func Await(ctx context.Context, nodes ...Node) error {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	for {
		err := judge(observe(ctx, nodes))
		if err == nil {
			return nil
		}
		if wait.Sleep(ctx, 20*time.Millisecond) != nil {
			return fmt.Errorf("packing and retention have not come to rest: %w", err)
		}
	}
}

// devNode is a *devcluster.Node, and A its *agent.Agent. Naming them would keep the agent's own tests from using this package.
type devNode[A any] interface {
	Running() bool
	Agent() A
}

// Cluster is Await for the running nodes of a devcluster. It ends the test if they do not come to rest.
func Cluster[A interface{ AdminAddr() string }, N devNode[A]](t testing.TB, all []N) {
	t.Helper()
	var nodes []Node
	for _, n := range all {
		if n.Running() {
			nodes = append(nodes, At(n.Agent().AdminAddr()))
		}
	}
	require.NoError(t, Await(t.Context(), nodes...))
}

func observe(ctx context.Context, nodes []Node) []atrest.Observation {
	seen := make([]atrest.Observation, len(nodes))
	var wg sync.WaitGroup
	for i, node := range nodes {
		wg.Go(func() { seen[i] = node(ctx) })
	}
	wg.Wait()
	return seen
}

// judge returns why the observations do not show a cluster at rest.
func judge(seen []atrest.Observation) error {
	var errs []error
	for i, o := range seen {
		if o.Busy != "" {
			errs = append(errs, fmt.Errorf("node %d of %d: %s", i+1, len(seen), o.Busy))
		}
	}
	if errs != nil {
		return errors.Join(errs...)
	}
	if !slices.ContainsFunc(seen, func(o atrest.Observation) bool { return o.IsLeader }) {
		return errors.New("none of the nodes leads")
	}
	// A follower that lags is at rest too, but with an older state. So there must be an entry at which all were at rest.
	for i, behind := range seen {
		for _, ahead := range seen {
			if behind.To < ahead.From {
				return fmt.Errorf("node %d of %d has applied entry %d, and another node entry %d", i+1, len(seen), behind.To, ahead.From)
			}
		}
	}
	return nil
}

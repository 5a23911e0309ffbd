package kubernetes_test

import (
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

const (
	nodePods = "kubectl -n logd get pods -l app.kubernetes.io/component=storage "
	client   = "kubectl -n apps exec deployment/shop -c shop -- pod "
)

type autopilotState struct {
	Healthy          bool
	FailureTolerance int `json:"failure_tolerance"`
	Servers          []struct{ ID string }
}

type member struct {
	ID, Gossip string
	Address    string `json:"gossip_address"`
}

// counts is the output of pod verify.
type counts struct {
	Acknowledged, Failed, Lost, Repeated int
	LongestWait                          time.Duration
}

// check follows a step that the client must not notice.
func (o *operator) check(nodes int) {
	o.t.Helper()
	failed := o.counts.Failed
	o.checkAfterOutage(nodes)
	assert.Equal(o.t, failed, o.counts.Failed, "the client's failed calls:\n%s", o.run("kubectl -n apps logs deployment/shop -c shop --tail 5"))
}

func (o *operator) checkAfterOutage(nodes int) {
	o.t.Helper()
	o.checkNodes(nodes)
	o.run("kubectl -n logd rollout status deployment/logd-gateway")
	o.await(o.verify)
	before := o.counts.Acknowledged
	o.await(func() error {
		if err := o.verify(); err != nil {
			return err
		}
		if o.counts.Acknowledged == before {
			return errors.New("the client gets no acknowledgement")
		}
		return nil
	})
	o.t.Logf("%s: %+v", o.tool, o.counts)
}

// verify ends the test if a record is lost or repeated. It returns an error if the client cannot read.
func (o *operator) verify() error {
	got, err := query[counts](o.workstation, client+"verify")
	if err != nil {
		return err
	}
	require.Zero(o.t, got.Lost+got.Repeated, "%+v", got)
	require.GreaterOrEqual(o.t, got.Acknowledged, o.counts.Acknowledged, "the client has lost its ledger")
	o.counts = got
	return nil
}

func (o *operator) checkNodes(nodes int) {
	o.t.Helper()
	// rollout status alone would not wait for the pods that a new StatefulSet has adopted.
	o.run(fmt.Sprintf("kubectl -n logd wait statefulset/logd --timeout 5m '--for=jsonpath={.status.updatedReplicas}=%d'", nodes))
	o.run("kubectl -n logd rollout status statefulset/logd")
	command := o.connect()
	o.await(func() error {
		state, err := query[autopilotState](o.workstation, command+" -format json")
		if err != nil {
			return err
		}
		if !state.Healthy || len(state.Servers) != nodes || state.FailureTolerance != nodes/2 {
			return fmt.Errorf("want %d healthy voters, got %+v", nodes, state)
		}
		return o.checkGossip()
	})
}

// checkGossip returns an error unless each node knows all nodes at their pods' addresses.
func (o *operator) checkGossip() error {
	pods := o.run(nodePods + "--no-headers -o custom-columns=:.metadata.name,:.status.podIP")
	for observer := range strings.Lines(pods) {
		members, err := query[[]member](o.workstation, "kubectl -n logd exec "+strings.Fields(observer)[0]+" -- logd members -admin 127.0.0.1:8402 -format json")
		if err != nil {
			return err
		}
		for pod := range strings.Lines(pods) {
			words := strings.Fields(pod)
			isCurrent := func(m member) bool {
				return strings.HasPrefix(m.ID, words[0]+".") && m.Gossip == "alive" && m.Address == net.JoinHostPort(words[1], "8401")
			}
			if !slices.ContainsFunc(members, isCurrent) {
				return fmt.Errorf("%s is not alive at %s for %s%+v", words[0], words[1], observer, members)
			}
		}
	}
	return nil
}

// explain logs the state of a cluster on which the test has failed.
func (o *operator) explain() {
	if !o.t.Failed() {
		return
	}
	for _, line := range []string{
		"kubectl get pods,pvc -A -o wide",
		"kubectl get events -A --field-selector type=Warning --sort-by .lastTimestamp | tail -n 30",
		"kubectl -n logd logs -l app.kubernetes.io/name --all-containers --prefix --ignore-errors --tail 100",
		"kubectl -n logd logs logd-test --all-containers --ignore-errors",
		"kubectl -n apps logs deployment/shop --all-containers --prefix --ignore-errors --tail 100",
		"kubectl -n apps logs -l app=billing --all-containers --prefix --ignore-errors --tail 30",
	} {
		out, err := o.try(line)
		if err != nil {
			out = err.Error()
		}
		o.t.Logf("%s: %s\n%s", o.tool, line, out)
	}
}

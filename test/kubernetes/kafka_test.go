package kubernetes_test

import (
	"fmt"
	"slices"
	"strings"

	"github.com/stretchr/testify/require"
)

// groupMember is what a pod of billing has printed.
type groupMember struct {
	assignments []string // each is a number of partitions
	records     []string
	errors      []string
}

// withKafkaGroup runs a step while a group spans two pods. The step must not rebalance it (KF7).
func (o *operator) withKafkaGroup(step func()) {
	o.edit(production+"kustomization.yaml", "images:", "  - ../../components/kafka\nimages:")
	o.play("Kafka's clients")
	o.awaitRule("shop consume payments") // a new leader without the group's rule would refuse its members
	o.run("kubectl -n logd rollout status deployment/logd-gateway")
	o.run("logd topic create -partitions 4 payments")
	o.run("kubectl -n apps create secret generic alice --from-file alice.pem --from-file alice-key.pem --from-file cluster/ca/ca.pem")
	o.deploy("billing", true)
	o.await(func() error {
		for _, m := range o.groupMembers() {
			if len(m.assignments) == 0 || m.assignments[len(m.assignments)-1] != "2" {
				return fmt.Errorf("a member's numbers of partitions were %v", m.assignments)
			}
		}
		return nil
	})

	paid := o.pay(nil)
	before := o.groupMembers()
	step()
	o.pay(paid)
	for i, m := range o.groupMembers() {
		require.Equal(o.t, before[i].assignments, m.assignments)
		require.Len(o.t, m.records, len(paid), "each member has half of the records")
	}
	o.run("kubectl -n apps delete deployment/billing")
}

// pay produces through the gateway, and waits until the group has each record once. It returns the values so far.
func (o *operator) pay(earlier []string) []string {
	paid := slices.Concat(earlier, strings.Fields(o.run("kubectl -n apps exec deployment/billing -c billing -- pod pay")))
	var billed []string
	var members []groupMember
	o.await(func() error {
		members = o.groupMembers()
		billed = slices.Concat(members[0].records, members[1].records)
		if len(billed) < len(paid) {
			return fmt.Errorf("the group has %d of %d records", len(billed), len(paid))
		}
		return nil
	})
	require.ElementsMatch(o.t, paid, billed, "assignments: %v and %v; errors: %q and %q",
		members[0].assignments, members[1].assignments, members[0].errors, members[1].errors)
	return paid
}

func (o *operator) groupMembers() (members []groupMember) {
	for pod := range strings.FieldsSeq(o.run("kubectl -n apps get pods -l app=billing -o name")) {
		var m groupMember
		for line := range strings.Lines(o.run("kubectl -n apps logs -c billing " + pod)) {
			switch kind, text, _ := strings.Cut(strings.TrimSpace(line), " "); kind {
			case "assigned":
				m.assignments = append(m.assignments, text)
			case "record":
				m.records = append(m.records, text)
			default:
				m.errors = append(m.errors, line)
			}
		}
		members = append(members, m)
	}
	require.Len(o.t, members, 2)
	return members
}

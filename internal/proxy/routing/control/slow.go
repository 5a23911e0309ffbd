package control

import (
	"cmp"
	"context"
	"slices"
	"strconv"
	"strings"

	"google.golang.org/grpc"
	healthv1 "google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/metadata"

	"github.com/logd-io/logd/internal/proxy/routing/route"
	"github.com/logd-io/logd/internal/proxy/routing/slow"
	"github.com/logd-io/logd/internal/proxy/routing/upstream"
	"github.com/logd-io/logd/internal/wire/record"
)

// Overdue records that a follower has not responded as soon as expected, which brings the next probes forward. It does
// not block.
func (c *Control) Overdue() { c.speeds.Overdue() }

// Outrun records that a read was overdue at the follower with that id, and that another follower then served it at once.
// needed is the position for which the first follower may have been waiting. Outrun does not block.
func (c *Control) Outrun(id string, needed record.Position) { c.speeds.Outrun(id, needed) }

// probedNode makes a node a slow.Node.
type probedNode struct{ *upstream.Node }

// Probe makes a health check. Nodes serve that without a permission, a rate limit or memory. The status
// does not matter, since views say whether the node is ready.
func (n probedNode) Probe(ctx context.Context) (_ slow.Response, ok bool) {
	var trailer metadata.MD
	if _, err := healthv1.NewHealthClient(n.Conn()).Check(ctx, &healthv1.HealthCheckRequest{}, grpc.Trailer(&trailer)); err != nil {
		return slow.Response{}, false
	}
	// The trailer is <cluster>:<position>. Views have identified the node's cluster already.
	_, digits, _ := strings.Cut(strings.Join(trailer[record.MetadataPosition], ""), ":")
	position, err := strconv.ParseUint(digits, 10, 64)
	return slow.Response{Position: record.Position(position), HasPosition: err == nil}, true
}

// withoutSlow returns the usable followers that are not slow, or all of them if that would leave none (X4). It tells the
// monitor which followers there are, and notes in each member whether it is avoided.
func (l *loop) withoutSlow(ms []*member, leader string, usable []route.Upstream) []route.Upstream {
	if !l.c.cfg.AvoidSlow {
		return usable
	}
	// During an election the former leader counts as a follower. It has served few reads, and would make loaded followers
	// look slow until it leads again.
	l.lastKnownLeader = cmp.Or(leader, l.lastKnownLeader)
	var probed []slow.Follower
	for _, m := range ms {
		if m.id != l.lastKnownLeader && m.canServeReads() {
			probed = append(probed, l.describeFollower(m, slices.Contains(usable, route.Upstream(m.node))))
		}
	}
	l.c.speeds.SetFollowers(probed)

	verdicts := l.c.speeds.Verdicts()
	fast := slices.DeleteFunc(slices.Clone(usable), func(up route.Upstream) bool { return verdicts[up.ID()].Reason != "" })
	if len(fast) == 0 {
		fast = usable
	}
	for _, m := range ms {
		var verdict slow.Verdict
		if m.id != leader && !slices.Contains(fast, route.Upstream(m.node)) {
			verdict = verdicts[m.id]
		}
		l.noteVerdict(m, verdict)
	}
	return fast
}

func (l *loop) describeFollower(m *member, isUsable bool) slow.Follower {
	f := slow.Follower{
		ID: m.id, Name: upstream.Name(m.id), Node: probedNode{m.node}, IsUsable: isUsable,
		IsLocal: l.c.cfg.Zone != "" && m.zone == l.c.cfg.Zone,
	}
	if m.view != nil {
		f.View = slow.View{At: m.viewAt, Position: m.position(), BucketWaits: m.view.GetBucketWaits()}
	}
	return f
}

func (l *loop) noteVerdict(m *member, verdict slow.Verdict) {
	if m.slow.Reason == "" && verdict.Reason != "" {
		l.c.metrics.avoidances.Inc()
		l.log.Warn("a follower is much slower than another; the proxy avoids it until it has recovered", "node", m.id, "reason", verdict.Reason, "evidence", verdict.Evidence)
	}
	m.slow = verdict
}

package smart

import (
	"path"
	"strings"
	"sync/atomic"

	"google.golang.org/grpc/balancer"
	"google.golang.org/grpc/balancer/base"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/resolver"
	"google.golang.org/grpc/status"
)

const policy = "smart_log"

// gRPC finds balancers by name in a registry for the whole process. This balancer has no state, since each
// connection has its own pickers.
var _ = register()

func register() bool {
	balancer.Register(base.NewBalancerBuilder(policy, pickerBuilder{}, base.Config{}))
	return true
}

type pickerBuilder struct{}

func (pickerBuilder) Build(info base.PickerBuildInfo) balancer.Picker {
	p := &picker{}
	for sc, scInfo := range info.ReadySCs {
		a, _ := scInfo.Address.Attributes.Value(addressInfoKey{}).(addressInfo)
		p.resolver = a.onRefusal
		if a.leader {
			p.leader = sc
		} else {
			p.followers = append(p.followers, sc)
		}
	}
	return p
}

// picker chooses among the servers that are connected.
type picker struct {
	leader    balancer.SubConn // nil: none, or not connected
	followers []balancer.SubConn
	turn      atomic.Uint64
	resolver  *serverResolver // nil: refusals are ignored
}

func (p *picker) Pick(info balancer.PickInfo) (balancer.PickResult, error) {
	sc := p.leader
	produces := strings.HasPrefix(path.Base(info.FullMethodName), "Produce")
	consumes := strings.HasPrefix(path.Base(info.FullMethodName), "Consume")
	if n := uint64(len(p.followers)); n > 0 && (consumes || sc == nil && !produces) {
		sc = p.followers[p.turn.Add(1)%n]
	}
	if sc == nil {
		return balancer.PickResult{}, balancer.ErrNoSubConnAvailable // the call waits for the next picker
	}
	r := balancer.PickResult{SubConn: sc}
	if p.resolver != nil {
		r.Done = func(d balancer.DoneInfo) {
			if status.Code(d.Err) == codes.FailedPrecondition {
				p.resolver.ResolveNow(resolver.ResolveNowOptions{})
			}
		}
	}
	return r, nil
}

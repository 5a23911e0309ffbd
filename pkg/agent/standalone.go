package agent

import (
	"context"

	"github.com/logd-io/logd/internal/cluster/membership"
)

// noGossip is the membership of a standalone node: only the node itself. It announces no address, so a start on
// another port does not look for a duplicate node at the old one.
type noGossip membership.Member

func (n noGossip) Members() []membership.Member { return []membership.Member{membership.Member(n)} }
func (noGossip) Changes() <-chan struct{}       { return nil }
func (noGossip) Unanswered() []string           { return nil }
func (noGossip) Refused() error                 { return nil }
func (noGossip) SetTags(func(*membership.Tags)) {}
func (noGossip) Forget(string) error            { return nil }

func (noGossip) Run(ctx context.Context) error {
	<-ctx.Done()
	return nil
}

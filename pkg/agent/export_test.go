package agent

import (
	"context"
	"time"

	"github.com/logd-io/logd/config"
	"github.com/logd-io/logd/internal/replica"
	"github.com/logd-io/logd/internal/wire/record"
)

// DeclareAlone applies a topic block of the configuration as if no other voter had that block.
func (a *Agent) DeclareAlone(ctx context.Context, name string, age time.Duration) error {
	return a.policy.ApplyBlock(ctx, config.Topic{Name: name, RetainAge: age}, record.TopicConfig{})
}

// Replica lets a benchmark build a large state without RPCs.
func (a *Agent) Replica() *replica.Replica { return a.replica }

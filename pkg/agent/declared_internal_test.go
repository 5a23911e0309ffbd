package agent

import (
	"context"
	"time"

	"github.com/logd-io/logd/config"
)

// DeclareAlone applies a block that no other voter has.
func (a *Agent) DeclareAlone(ctx context.Context, name string, age time.Duration) error {
	return a.declareOne(ctx, config.Topic{Name: name, RetainAge: age}, 0)
}

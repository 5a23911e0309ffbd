package agent

import (
	"fmt"

	"github.com/hashicorp/go-hclog"

	"github.com/logd-io/logd/config"
	"github.com/logd-io/logd/internal/wait"
	"github.com/logd-io/logd/pkg/internal/events"
	"github.com/logd-io/logd/pkg/internal/reload"
	"github.com/logd-io/logd/pkg/internal/throttle"
	"github.com/logd-io/logd/pkg/replica"
)

func (a *Agent) openReload() (err error) {
	a.reloader, err = reload.New("logd", a.logger, a.deps.Registry)
	return err
}

// Reload reads the configuration with load and applies the settings that a running node can
// change. It also reads the certificates and the files of the acl again. It applies all of this
// or nothing. It returns the settings that changed. The result is also logged.
func (a *Agent) Reload(load func() (config.Node, error)) (changed []string, err error) {
	a.reloading.Lock()
	defer a.reloading.Unlock()
	err = a.reloader.All(a.certs, a.authz, reload.Func(func() (func(), error) {
		next, err := load()
		if err != nil {
			return nil, err
		}
		live, restart := a.live.Load().Changed(next)
		if len(restart) > 0 {
			return nil, &config.RestartError{Settings: restart}
		}
		return func() {
			changed = live
			was := a.live.Swap(&next)
			a.logger.SetLevel(hclog.LevelFromString(next.LogLevel))
			if next.Retain != was.Retain {
				a.warnOfRetain(retain(next.Retain))
			}
			if !a.replica.View().IsLeader { // the leader warns when it applies a block
				for _, d := range next.Declared {
					a.warnOfLoss(d)
				}
			}
			a.retention.Store(retentionOf(&next))
			a.replica.Retain(retain(next.Retain))
			a.replica.SetTopicLimits(topicLimits(next.Topics))
			wait.Wake(a.redeclare)
			a.server.SetRates(rates(next.Limits))
		}, nil
	}))
	return changed, err
}

// warnOfRetain logs how many records a change of retain deletes, judging by this node's log. A
// shorter retention deletes records for good, and one wrong letter is enough for that. It takes the
// leader and a majority to act on the setting, so an operator can still correct the first node.
func (a *Agent) warnOfRetain(to replica.Retain) {
	loss, err := a.replica.Loss(to)
	if err != nil {
		a.logger.Warn("cannot tell which records a change of retain deletes", "node", a.id, "err", err)
	}
	if n := loss.Records(); n > 0 {
		a.logger.Warn("this change of retain deletes records", "node", a.id, "records", n, "bytes", loss.Bytes,
			"lowest", loss.From, "lowest_after", loss.To, "left", loss.Left, "age", to.Age, "size", to.Bytes)
		a.events.Add(events.Event{
			Kind: "retain", Severity: events.Warning, Node: a.id, Count: n,
			Text: fmt.Sprintf("a change of retain deletes %d records (%d bytes): the lowest %s goes from %d to %d, and %d are left",
				n, loss.Bytes, numbering(a.replica.Topics().IsEnabled()), loss.From, loss.To, loss.Left),
		})
	}
}

func rates(c config.Limits) throttle.Rates {
	return throttle.Rates{Produce: int64(c.ProduceRate), Consume: int64(c.ConsumeRate), Requests: c.RequestRate}
}

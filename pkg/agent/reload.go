package agent

import (
	"github.com/hashicorp/go-hclog"

	"github.com/logd-io/logd/config"
	"github.com/logd-io/logd/internal/node/authz"
	"github.com/logd-io/logd/internal/process/reload"
	"github.com/logd-io/logd/internal/process/telemetry"
)

func (a *Agent) openReload() (err error) {
	a.reloader, err = reload.New("logd", a.logger, a.deps.Registry)
	return err
}

// Reload reads the configuration with load and applies the settings that a running node can
// change. It also reads the certificates and the files of the acl again. It applies all of this
// or nothing. It returns the settings that changed. The result is also logged.
func (a *Agent) Reload(load func() (config.Node, error)) (changed []string, err error) {
	result, err := a.reload(load)
	return result.Changed, err
}

// reload is Reload, and also returns warnings for the operator.
func (a *Agent) reload(load func() (config.Node, error)) (result telemetry.ReloadResult, err error) {
	// Two reloads at once could leave the settings of one in force with the rates of the other.
	a.reloading.Lock()
	defer a.reloading.Unlock()
	// The acl needs one of the settings, so they are loaded first.
	loaded, loadErr := load()
	settings := func() (config.Node, error) { return loaded, loadErr }
	acl := reload.Func(func() (func(), error) { return a.authz.PrepareWith(authz.ConsumerNames(loaded.ACL.ConsumerNames)) })
	err = a.reloader.All(a.certs, acl, a.revoked, reload.Settings(settings, a.policy.Settings().Changed, func(next config.Node, live []string) {
		a.logger.SetLevel(hclog.LevelFromString(next.LogLevel))
		// Count before the policy changes. Afterwards there is no difference to find, and the records may be gone.
		result = telemetry.ReloadResult{Changed: live, Warnings: a.policy.WarnOfLosses(&next)}
		for _, doubt := range PolicyWarnings(next) {
			a.logger.Warn(PolicyWarningMessage, "policy", doubt)
			result.Warnings = append(result.Warnings, doubt)
		}
		a.policy.Reload(&next)
		a.authz.SetProtected(next.Topics.Protect)
		a.replica.Consumers().AllowImplicitQueues(next.Queues.IsImplicit())
		a.server.SetRates(rates(&next))
	}))
	return result, err
}

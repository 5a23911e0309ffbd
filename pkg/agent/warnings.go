package agent

import (
	"github.com/logd-io/logd/config"
	"github.com/logd-io/logd/pkg/authz"
)

// PolicyWarningMessage is the message in the log for each result of PolicyWarnings.
const PolicyWarningMessage = "the policy is valid, but probably not what you mean"

// PolicyWarnings returns warnings about probable mistakes in the files that a valid configuration names.
func PolicyWarnings(cfg config.Node) []string {
	if cfg.ACL.Policy == "" {
		return nil
	}
	cert, found := certificate(&cfg)
	if len(found) > 0 {
		return nil
	}
	return authz.Warnings(authz.Files{Model: cfg.ACL.Model, Policy: cfg.ACL.Policy}, cert.Identity().Name)
}

package agent

import (
	"github.com/logd-io/logd/config"
	"github.com/logd-io/logd/pkg/authz"
)

// Doubtful is the message in the log for each result of Doubts.
const Doubtful = "the policy is valid, but probably not what you mean"

// Doubts returns warnings about probable mistakes in the files that a valid configuration names.
func Doubts(cfg config.Node) []string {
	if cfg.ACL.Policy == "" {
		return nil
	}
	cert, found := certificate(&cfg)
	if len(found) > 0 {
		return nil
	}
	return authz.Doubts(authz.Files{Model: cfg.ACL.Model, Policy: cfg.ACL.Policy}, cert.Identity().Name)
}

// Package aclcheck answers a question about permissions from a node's files, without a cluster.
package aclcheck

import (
	"errors"
	"slices"
	"strings"

	"github.com/logd-io/logd/config"
	"github.com/logd-io/logd/pkg/authz"
)

// Question is what the command asks.
type Question = authz.Question

// Result is an answer, as -format json writes it.
type Result struct {
	Allowed bool `json:"allowed"`
	// Reason is the refusal, with the rule to add. For an allowed call, it says what else the call may need.
	Reason string `json:"reason,omitempty"`
}

// Ask answers a question by the acl of a configuration. The error is for a malformed question, or files that do not load.
func Ask(from config.From, q Question) (Result, error) {
	acl, err := loadACL(from)
	if err != nil {
		return Result{}, err
	}
	rules, err := authz.Open(authz.Options{
		Files: authz.Files{Model: acl.Model, Policy: acl.Policy}, ConsumerNames: authz.ConsumerNames(acl.ConsumerNames),
	})
	if err != nil {
		return Result{}, err
	}
	answer, err := rules.Ask(q)
	if missing := rules.MissingRules(); len(missing) > 0 {
		answer.Why = `consumer_names = "enforce" would refuse it without this rule: ` + missing[0]
	}
	return Result{Allowed: answer.Allowed, Reason: answer.Why}, err
}

// loadACL returns the acl block of a configuration for logd agent or logd serve.
func loadACL(from config.From) (config.ACL, error) {
	node, err := config.LoadNode(from)
	acl := node.ACL
	err = aboutACL(err)
	if err != nil {
		serve, serveErr := config.LoadServe(from)
		if aboutACL(serveErr) != nil {
			return acl, err
		}
		acl = serve.ACL
	}
	if acl.Policy == "" {
		return acl, errors.New("there is no policy to check: give -acl-policy, or a -config with acl { policy }. Without a policy, roles decide alone")
	}
	return acl, nil
}

// aboutACL returns err without the problems of other settings. A policy is also checked on machines that lack a node's
// secrets and variables. A problem without a setting stays: a file that does not parse may hide a part of the acl block.
func aboutACL(err error) error {
	invalid, ok := errors.AsType[*config.Error](err)
	if !ok {
		return err
	}
	invalid.Problems = slices.DeleteFunc(invalid.Problems, func(p config.Problem) bool { return p.Path != "" && !strings.HasPrefix(p.Path, "acl") })
	if len(invalid.Problems) == 0 {
		return nil
	}
	return invalid
}

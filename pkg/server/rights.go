package server

import (
	"errors"
	"fmt"
	"slices"

	"github.com/logd-io/logd/internal/rpc/recorderr"
	"github.com/logd-io/logd/pkg/apierr"
	"github.com/logd-io/logd/pkg/authz"
	"github.com/logd-io/logd/pkg/record"
	"github.com/logd-io/logd/pkg/replica"
)

// permit decides by the rules in force whether a call may use a topic, and audits a refusal. It returns
// the caller with a grant that lasts as long as the right on that topic. actions are as in CheckTopic.
func (s *Server) permit(by caller, topic string, actions ...authz.Action) (caller, error) {
	if err := record.CheckTopic(topic); err != nil {
		return by, recorderr.Refusal("", err)
	}
	grant, err := s.authz.CheckTopic(by.grant, topic, actions...)
	if err != nil {
		return by, s.deny(by, by.grant.Method(), err)
	}
	by.grant = grant
	return by, nil
}

// permitSelected is like permit, for one of the topics that a job reads. job is "backup" or "mirror". The refusal omits
// the topic's name if the caller may not see that topic.
func (s *Server) permitSelected(by caller, topic, job string) (caller, error) {
	granted, err := s.permit(by, topic)
	if errors.As(err, new(apierr.PermissionDenied)) && !by.canSee(topic) {
		err = apierr.PermissionDenied{Why: fmt.Sprintf("%q may not consume every topic of the %s; the node's log names one", by.principal, job)}
	}
	return granted, err
}

// permitDone checks that a produce call may finish the input record that its done token names. The token may be nil.
func (s *Server) permitDone(by caller, done *record.Mark) (err error) {
	switch {
	case done == nil:
	case *done == record.Mark{}: // ParseAppend has found it malformed
		_, err = record.ParseToken("done", "")
	case done.Queue:
		_, err = s.permit(by, done.Topic, authz.Ack)
	default:
		_, err = s.permit(by, done.Topic, authz.Commit)
	}
	return err
}

// canSee reports whether the caller has any right on a topic, and so may learn that it exists.
func (c caller) canSee(topic string) bool { return c.grant.CanSee(topic) }

func (c caller) canAdminister(topic string) bool { return c.grant.Can(topic, authz.Admin) }

// creator returns the id against which the cluster counts the topics that the parts create, for its limits per
// principal. If the caller administers all those topics, it returns 0, to which no such limits apply.
func (c caller) creator(parts ...record.Part) uint64 {
	if slices.ContainsFunc(parts, func(p record.Part) bool { return !c.canAdminister(p.Topic) }) {
		return max(hashNames(c.principal), 1)
	}
	return 0
}

// redact returns err without the name of a topic that the caller may not see.
func (c caller) redact(err error) error {
	var low *replica.DiskLowError
	if !errors.As(err, &low) || low.Holder == "" || c.canSee(low.Holder) {
		return err
	}
	redacted := *low
	redacted.Holder = ""
	return &redacted
}

package authz

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/logd-io/logd/internal/wire/record"
)

// Question asks whether a principal may do something, in the words of a policy.
type Question struct {
	Principal, Action string
	// Object is a topic, or * for all. For consume.group and produce.transaction, it is the name as in a rule.
	Object string
	// Consumer is the cursor or queue that the call uses. Empty: the question is only about the topic.
	Consumer string
	// Via is the proxy that makes the call. Empty: the principal calls a node itself.
	Via string
	// Role is that of the principal's certificate, if it calls a node itself. Empty: the least role that can have the action.
	Role string
}

// Answer is the decision about a Question.
type Answer struct {
	Allowed bool
	// Why is the refusal, with the rule to add. If the call is allowed, it says what else the call may need, or is empty.
	Why string
}

// sampleMethods has a method that needs each action. Ask makes the checks of a call of that method, so that its answer
// cannot differ from a node's.
var sampleMethods = map[Action]string{
	Produce: "/log.v1.Topics/Produce", Transaction: "/log.v1.Transactions/Abort",
	Consume: "/log.v1.Topics/Consume", Read: "/log.v1.Topics/Consume", Commit: "/log.v1.Topics/Commit",
	Receive: "/log.v1.Topics/Receive", Ack: "/log.v1.Topics/Ack", ManageConsumers: "/log.v1.Topics/DeleteQueue",
	Group: "/log.v1.Topics/Commit",
	Admin: "/log.v1.Topics/DeleteTopic", Manage: "/log.v1.Topics/DeleteTopic", Join: "/node.v1.Node/Join",
}

// Ask decides a question as it would decide a call. The error is for a malformed question.
func (a *Authorizer) Ask(q Question) (Answer, error) {
	index := slices.Index(actionNames[:], q.Action)
	if index < 0 {
		return Answer{}, fmt.Errorf("action %q: one of %s", q.Action, actionList())
	}
	action := Action(index)
	if err := cmp.Or(q.checkCaller(action), q.checkObject(action), q.checkConsumer(action)); err != nil {
		return Answer{}, err
	}
	g := Grant{caller: q.caller(action), method: sampleMethods[action]}
	if err := a.decide(g, q, action); err != nil {
		return Answer{Why: strings.TrimPrefix(err.Error(), g.method+": ")}, nil
	}
	return Answer{Allowed: true, Why: a.caveat(q, action)}, nil
}

// decide returns the refusal of a valid question, or nil.
func (a *Authorizer) decide(g Grant, q Question, action Action) (err error) {
	needs := []Action{action}
	switch {
	case action == Consume && a.current.Load().canAny(g.caller, record.BaseTopic(q.Object), needs):
		needs = consumeParts // a rule may deny one of them
	case action == Read && q.Consumer != "":
		needs = []Action{Read, Commit} // a read may create or move its cursor
	}
	if q.Consumer == "" {
		_, err = a.CheckTopic(g, q.Object, needs...)
	} else {
		_, err = a.CheckConsumer(g, record.Consumer{Topic: q.Object, Name: q.Consumer, Queue: action == Receive || action == Ack}, needs...)
	}
	return err
}

// caveat returns what an allowed call may still lack, or "".
func (a *Authorizer) caveat(q Question, action Action) string {
	mayUseConsumer := action.parent() == Consume && action != Read && action != Group
	if mayUseConsumer && q.Consumer == "" && a.ConsumerNames() == NamesEnforce {
		return fmt.Sprintf("a cursor or queue also needs %s on its name, and the question names none", Group)
	}
	return ""
}

func (q Question) caller(action Action) Caller {
	switch {
	case q.Via != "":
		return Caller{Role: proxy, Name: q.Via, Principal: q.Principal, Proxied: true}
	case q.Role != "":
		return Caller{Role: q.Role, Name: q.Principal}
	case action == Admin:
		return Caller{Role: admin, Name: q.Principal}
	case action == Join:
		return Caller{Role: storage, Name: q.Principal}
	}
	return Caller{Role: client, Name: q.Principal}
}

func (q Question) checkCaller(action Action) error {
	switch {
	case q.Principal == "":
		return errors.New("the principal is empty")
	case action == Impersonate, action == ImpersonateAs:
		return fmt.Errorf("action %s: name the proxy, and ask about a call that it makes for a principal", action)
	case q.Role != "" && !slices.Contains(commandRoles, q.Role):
		return fmt.Errorf("role %q: %s", q.Role, strings.Join(commandRoles, " or "))
	case q.Via != "" && q.Role != "":
		return errors.New("a principal's role does not count through a proxy: give either the role or the proxy")
	case q.Via != "" && (action == Admin || action == Join):
		return fmt.Errorf("action %s counts only at a node, not through a proxy, where topics are managed with %s", action, Manage)
	case q.Via == "" && action == Manage:
		return fmt.Errorf("action %s counts only through a proxy: name the proxy, or ask about %s", Manage, Admin)
	}
	return nil
}

func (q Question) checkObject(action Action) error {
	switch {
	case q.Object == everything:
		return nil
	case action == Join:
		return fmt.Errorf("object %q: %s is not about a topic, so its object is %s", q.Object, Join, everything)
	case strings.Contains(q.Object, "*"):
		return fmt.Errorf("object %q: give one name, or * for all", q.Object)
	case action == Group, action == Transaction:
		return checkObject(q.Object, action.String())
	}
	return record.CheckTopic(q.Object)
}

func (q Question) checkConsumer(action Action) error {
	switch {
	case q.Consumer == "":
		return nil
	case action.parent() != Consume || action == Group:
		return fmt.Errorf("action %s uses no cursor or queue: leave out the consumer", action)
	}
	return record.CheckCursor(q.Consumer)
}

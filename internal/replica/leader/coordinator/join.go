package coordinator

import (
	"context"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/logd-io/logd/internal/replica/state/entry"
	"github.com/logd-io/logd/internal/wire/kafkaerr"
)

// Join asks for membership in a group's next generation.
type Join struct {
	entry.Member // without an assignment
	ProtocolType string
	Creator      uint64 // the principal whose limits apply, or 0

	IsNew             bool // the client has no id yet. The caller has chosen one, and keeps it when it repeats the call
	CanConfirmID      bool // the client understands MEMBER_ID_REQUIRED
	CanSkipAssignment bool
}

// Joined is a generation as one member sees it.
type Joined struct {
	Generation       int32
	Protocol, Leader string
	Members          []entry.Member // only for the leader
	SkipAssignment   bool           // the generation has its assignments already
}

// formerLeader stands for the id of a static leader that has been replaced, where that id is no longer known.
const formerLeader = "former-leader"

var errIDRequired = kafkaerr.New(kerr.MemberIDRequired, "join again with the member id of this response")

// Join adds or updates a member. If that needs a rebalance, it waits for the other members.
func (c *Coordinator) Join(ctx context.Context, name string, j Join) (Joined, error) {
	if err := j.check(); err != nil {
		return Joined{}, err
	}
	release, err := c.requests.take(j.Creator, j.Size())
	if err != nil {
		return Joined{}, err
	}
	defer release()
	return ask(ctx, c, name, j.Size(), func(g *group, w waiter[Joined]) error { return g.join(j, w) })
}

func (g *group) join(j Join, w waiter[Joined]) error {
	if err := g.checkProtocols(j); err != nil {
		return err
	}
	isInvited := g.invited.rows[j.ID] != nil && j.InstanceID == ""
	known, err := g.find(MemberName{j.ID, j.InstanceID})
	canBeUnknown := isInvited || j.IsNew && g.members.rows[j.ID] == nil
	if err != nil && !canBeUnknown {
		return err
	}
	if static := g.instance(j.InstanceID); static != nil && j.IsNew {
		return g.replace(static, j, w)
	}
	if known != nil {
		return g.rejoin(known, j, w)
	}
	return g.add(j, w)
}

// add serves the join of a client that is not a member.
func (g *group) add(j Join, w waiter[Joined]) error {
	if err := g.checkFits(j.Member, nil); err != nil {
		return err
	}
	// A client that times out before it learns its id would leave a member behind at each attempt.
	needsInvitation := j.IsNew && j.CanConfirmID && j.InstanceID == ""
	if needsInvitation && len(g.invited.rows) < entry.MaxMembers && g.canInvite() {
		g.invited.set(j.ID, g.after(j.SessionTimeout))
		return errIDRequired
	}
	if len(g.members.rows) == 0 {
		g.Type = entry.ClassicGroup
		g.ProtocolType = j.ProtocolType
		g.creator = j.Creator
	}
	g.hurryFormerSelves(&j.Member)
	g.invited.remove(j.ID)
	g.members.set(j.ID, member{Member: j.Member})
	g.awaitGeneration(j.ID, w, "has joined")
	return nil
}

func (g *group) rejoin(m *member, j Join, w waiter[Joined]) error {
	// A leader joins a stable group again to assign anew, as after a topic has grown. Any other member whose subscription is
	// unchanged has only lost a response.
	isCurrent := g.State == entry.GroupCompleting || g.State == entry.GroupStable && m.ID != g.Leader
	if isCurrent && slices.Equal(m.Protocols, j.Protocols) {
		g.touch(m.ID)
		respond(g, w, g.generationFor(m.ID))
		return nil
	}
	j.InstanceID = m.InstanceID
	j.Assignment = m.Assignment
	if err := g.checkFits(j.Member, m); err != nil {
		return err
	}
	g.touch(m.ID).Member = j.Member
	g.awaitGeneration(m.ID, w, "has asked for new assignments")
	return nil
}

// replace gives the place of a static member to its restarted instance. In a repeated call, old is that instance already.
func (g *group) replace(old *member, j Join, w waiter[Joined]) error {
	isRepeated := old.ID == j.ID
	if isRepeated && g.State != entry.GroupStable {
		return g.rejoin(old, j, w)
	}
	j.Assignment = old.Assignment
	if err := g.checkFits(j.Member, old); err != nil {
		return err
	}
	g.remove(old, errFenced)
	g.members.set(j.ID, member{Member: j.Member})
	if g.Leader == old.ID {
		g.Leader = j.ID
	}
	// Before the group is stable, its leader may be assigning work to the old id.
	if g.State != entry.GroupStable || g.selectProtocol() != g.Protocol {
		g.awaitGeneration(j.ID, w, "has replaced a static member")
		return nil
	}
	joined := g.generationFor(j.ID)
	switch {
	case g.Leader != j.ID:
	case j.CanSkipAssignment:
		joined.SkipAssignment = true
	default:
		// An older client must not learn that it leads: it would make assignments that no other member gets.
		joined.Members = nil
		joined.Leader = old.ID
		if isRepeated {
			joined.Leader = formerLeader
		}
	}
	respond(g, w, joined)
	return nil
}

// awaitGeneration begins a rebalance if necessary, and counts the member as joined, even if its caller goes away.
func (g *group) awaitGeneration(id string, w waiter[Joined], why string) {
	g.prepare(id, why)
	m := g.touch(id)
	refuse(g, m.joining, errRebalancing) // one call waits for each member (G5)
	m.joining = w
	g.turns++
	m.turn = g.turns
}

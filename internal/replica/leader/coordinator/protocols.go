package coordinator

import (
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/logd-io/logd/internal/replica/state/entry"
	"github.com/logd-io/logd/internal/wire/kafkaerr"
)

// Metadata returns a member's metadata for a protocol, and whether it supports that protocol.
func Metadata(m *entry.Member, protocol string) (string, bool) {
	for _, p := range m.Protocols {
		if p.Name == protocol {
			return p.Metadata, true
		}
	}
	return "", false
}

// isCommon reports whether all members support the protocol.
func (g *group) isCommon(p entry.Protocol) bool {
	for _, m := range g.members.rows {
		if _, ok := Metadata(&m.Member, p.Name); !ok {
			return false
		}
	}
	return true
}

// checkProtocols refuses a join after which the members might have no protocol in common.
func (g *group) checkProtocols(j Join) error {
	switch {
	case j.ProtocolType == "" || len(j.Protocols) == 0:
		return kafkaerr.New(kerr.InconsistentGroupProtocol, "a member needs a protocol type and at least one protocol")
	case len(g.members.rows) > 0 && g.Type != entry.ClassicGroup:
		return kafkaerr.New(kerr.InconsistentGroupProtocol, "the group's members have group.protocol=consumer; use that too, or stop them all first")
	case len(g.members.rows) > 0 && j.ProtocolType != g.ProtocolType:
		return kafkaerr.New(kerr.InconsistentGroupProtocol, "the group's protocol type is %q, not %q; use another group id", g.ProtocolType, j.ProtocolType)
	case !slices.ContainsFunc(j.Protocols, g.isCommon):
		return kafkaerr.New(kerr.InconsistentGroupProtocol,
			"the member has no protocol that all members support; add the group's assignment strategy %q to its own, %q", g.Protocol, j.Protocols[0].Name)
	}
	return nil
}

// selectProtocol returns the common protocol that most members prefer. In a tie, the leader's order decides.
func (g *group) selectProtocol() string {
	var common []string
	for _, p := range g.members.rows[g.Leader].Protocols {
		if g.isCommon(p) {
			common = append(common, p.Name)
		}
	}
	votes := make([]int, len(common))
	for _, m := range g.members.rows {
		for _, p := range m.Protocols {
			if i := slices.Index(common, p.Name); i >= 0 {
				votes[i]++
				break
			}
		}
	}
	return common[slices.Index(votes, slices.Max(votes))]
}

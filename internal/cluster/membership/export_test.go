package membership

import (
	"errors"
	"maps"

	"github.com/hashicorp/serf/serf"
)

// SerfKeys returns Serf's key queries, which every member can send.
func (g *Gossip) SerfKeys() *serf.KeyManager { return g.serf().KeyManager() }

// ClaimToBeTooOld makes the member announce the tags of a release without key calls.
func (g *Gossip) ClaimToBeTooOld() error {
	tags := maps.Clone(g.serf().LocalMember().Tags)
	delete(tags, tagKeyCalls)
	tags[tagVersion] = "old"
	return g.serf().SetTags(tags)
}

// OpenHeld is like Open, but the member reads no event from Serf until the caller calls the returned function, which it
// must do.
func OpenHeld(cfg Config) (g *Gossip, release func(), err error) {
	held := make(chan struct{})
	g, err = open(cfg, switches{held: held})
	if err != nil {
		close(held)
	}
	return g, func() { close(held) }, err
}

// FillEvents makes events until there is no space for more.
func (g *Gossip) FillEvents() error {
	for range cap(g.events) - len(g.events) {
		if err := g.serf().UserEvent("filler", nil, false); err != nil {
			return err
		}
	}
	return nil
}

// EventsFull returns nil if there is no space for an event.
func (g *Gossip) EventsFull() error {
	if len(g.events) < cap(g.events) {
		return errors.New("there is room for events")
	}
	return nil
}

// DropPackets sets whether the member drops all UDP packets.
func (g *Gossip) DropPackets(drop bool) { g.transport.dropPackets.Store(drop) }

// AnnounceTags makes Serf announce the tags at once. It returns the error of our check, or else Serf's.
func (g *Gossip) AnnounceTags(t Tags) (encodeErr, serfErr error) {
	tags, err := encodeTags(g.role, t)
	if err != nil {
		return err, nil
	}
	return nil, g.serf().SetTags(tags)
}

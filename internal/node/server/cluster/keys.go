package cluster

import (
	"context"

	"github.com/hashicorp/go-hclog"

	"github.com/logd-io/logd/internal/node/server/call"
	nodev1 "github.com/logd-io/logd/internal/wire/node/v1"
	"github.com/logd-io/logd/pkg/apierr"
)

// Keyring lists and changes the gossip keys of all members. Its methods may block for some seconds.
type Keyring interface {
	ListKeys() (*nodev1.Keyring, error)
	InstallKey(key []byte) (*nodev1.Keyring, error)
	UseKey(id string, force bool) (*nodev1.Keyring, error)
	RemoveKey(id string, force bool) (*nodev1.Keyring, error)
}

// Keys rotates the gossip keys.
type Keys struct {
	Keyring Keyring // nil: there is no gossip
	Logger  hclog.Logger
}

// ListKeys reports how far each gossip key has spread.
func (s *Keys) ListKeys(context.Context, *nodev1.ListKeysRequest) (*nodev1.Keyring, error) {
	return s.withKeyring(Keyring.ListKeys)
}

// InstallKey gives a gossip key to all members.
func (s *Keys) InstallKey(ctx context.Context, req *nodev1.InstallKeyRequest) (*nodev1.Keyring, error) {
	s.Logger.Info("installing a gossip key", "by", call.CallerOf(ctx).Identity.Name)
	return s.withKeyring(func(k Keyring) (*nodev1.Keyring, error) { return k.InstallKey(req.GetKey()) })
}

// UseKey makes all members encrypt with a gossip key.
func (s *Keys) UseKey(ctx context.Context, req *nodev1.UseKeyRequest) (*nodev1.Keyring, error) {
	s.Logger.Info("rotating the gossip key", "by", call.CallerOf(ctx).Identity.Name, "key", req.GetId(), "force", req.GetForce())
	return s.withKeyring(func(k Keyring) (*nodev1.Keyring, error) { return k.UseKey(req.GetId(), req.GetForce()) })
}

// RemoveKey makes all members forget a gossip key.
func (s *Keys) RemoveKey(ctx context.Context, req *nodev1.RemoveKeyRequest) (*nodev1.Keyring, error) {
	s.Logger.Info("removing a gossip key", "by", call.CallerOf(ctx).Identity.Name, "key", req.GetId(), "force", req.GetForce())
	return s.withKeyring(func(k Keyring) (*nodev1.Keyring, error) { return k.RemoveKey(req.GetId(), req.GetForce()) })
}

func (s *Keys) withKeyring(do func(Keyring) (*nodev1.Keyring, error)) (*nodev1.Keyring, error) {
	if s.Keyring == nil {
		return nil, apierr.Invalid{Why: "this node does not take part in gossip"}
	}
	return do(s.Keyring)
}

package server

import (
	"context"

	nodev1 "github.com/logd-io/logd/pkg/api/node/v1"
	"github.com/logd-io/logd/pkg/apierr"
)

// ListKeys reports how far each gossip key has spread.
func (s *Server) ListKeys(context.Context, *nodev1.ListKeysRequest) (*nodev1.Keyring, error) {
	return s.withKeyring(Keyring.ListKeys)
}

// InstallKey gives a key to all members of gossip.
func (s *Server) InstallKey(ctx context.Context, req *nodev1.InstallKeyRequest) (*nodev1.Keyring, error) {
	s.logger.Info("installing a gossip key", "by", callerOf(ctx).identity.Name)
	return s.withKeyring(func(k Keyring) (*nodev1.Keyring, error) { return k.InstallKey(req.GetKey()) })
}

// UseKey makes all members of gossip encrypt with a key.
func (s *Server) UseKey(ctx context.Context, req *nodev1.UseKeyRequest) (*nodev1.Keyring, error) {
	s.logger.Info("switching to another gossip key", "by", callerOf(ctx).identity.Name, "key", req.GetId(), "force", req.GetForce())
	return s.withKeyring(func(k Keyring) (*nodev1.Keyring, error) { return k.UseKey(req.GetId(), req.GetForce()) })
}

// RemoveKey makes all members of gossip forget a key.
func (s *Server) RemoveKey(ctx context.Context, req *nodev1.RemoveKeyRequest) (*nodev1.Keyring, error) {
	s.logger.Info("removing a gossip key", "by", callerOf(ctx).identity.Name, "key", req.GetId(), "force", req.GetForce())
	return s.withKeyring(func(k Keyring) (*nodev1.Keyring, error) { return k.RemoveKey(req.GetId(), req.GetForce()) })
}

func (s *Server) withKeyring(do func(Keyring) (*nodev1.Keyring, error)) (*nodev1.Keyring, error) {
	if s.cfg.Keyring == nil {
		return nil, apierr.Invalid{Why: "this node does not take part in gossip"}
	}
	return do(s.cfg.Keyring)
}

package server

import (
	"fmt"

	"github.com/logd-io/logd/internal/replica/state/entry"
	nodev1 "github.com/logd-io/logd/internal/wire/node/v1"
)

// auditedObject returns the key-value pairs that say what an operator's call changes, for its line in the audit log.
// No handler has checked the request yet, so its text is cut to a length that every valid value fits.
func auditedObject(req any) []any {
	cut := func(text string) string { return fmt.Sprintf("%.300s", text) }
	switch req := req.(type) {
	case *nodev1.JoinRequest:
		return []any{"node", cut(req.GetId())}
	case *nodev1.RemovePeerRequest:
		return []any{"node", cut(req.GetId()), "force", req.GetForce()}
	case *nodev1.TransferLeadershipRequest:
		return []any{"node", cut(req.GetTargetId())}
	case *nodev1.UseKeyRequest:
		return []any{"key", cut(req.GetId())}
	case *nodev1.RemoveKeyRequest:
		return []any{"key", cut(req.GetId())}
	case *nodev1.MirrorChangeRequest:
		if control, err := entry.DecodeControl(req.GetChange()); err == nil && control.Mirror != nil {
			return []any{"change", control.Mirror.String()}
		}
	}
	return nil
}

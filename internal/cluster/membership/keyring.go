package membership

import (
	"bytes"
	"crypto/sha256"
	"encoding/base64"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"strings"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/memberlist"
	"github.com/hashicorp/serf/serf"

	"github.com/logd-io/logd/internal/base/files"
	"github.com/logd-io/logd/internal/base/syntax"
)

const (
	// maxKeys limits the size of the keyring, since memberlist tries every key on a packet that it cannot decrypt.
	maxKeys = 8
	// keyAttempts is the number of attempts to reach members that do not respond.
	keyAttempts = 3
	// maxKeyringBytes is far more than maxKeys keys take.
	maxKeyringBytes = 64 << 10
)

// Keyring summarizes the gossip keys of all members.
type Keyring struct {
	Keys        []Key    // sorted by id
	Members     int      // live members, this one included
	Answered    int      // the members that responded
	Down        []string // ids of failed storage nodes that could not be asked and may come back
	DownProxies []string // ids of failed proxies, which may only be cut off
	Silent      []string // ids of live members that did not respond
}

// Skipped returns the sorted ids of the members whose keys are unknown, and which a change may have missed.
func (r Keyring) Skipped() []string { return distinct(r.Down, r.DownProxies, r.Silent) }

// silentRemark returns the end of an error that names the silent members, or "".
func (r Keyring) silentRemark() string {
	if len(r.Silent) == 0 {
		return ""
	}
	return " (no response from " + strings.Join(r.Silent, ", ") + ")"
}

// Key is one gossip key.
type Key struct {
	ID       string
	Has      int // members that accept it
	Encrypts int // members that encrypt with it
}

// KeyringError reports that a change of the keyring was refused, or that some members have not
// made it. It never contains a key.
type KeyringError struct{ Reason string }

func (e *KeyringError) Error() string { return "gossip keyring: " + e.Reason }

func keyringErrorf(format string, args ...any) error {
	return &KeyringError{fmt.Sprintf(format, args...)}
}

// KeyID returns the name of a key, which does not reveal the key: the beginning of its SHA-256.
func KeyID(key []byte) string {
	sum := sha256.Sum256(key)
	return hex.EncodeToString(sum[:6])
}

// openKeyring returns the keys in the keyring file, since they are those of the last change. If
// there are none, it returns the configured keys. It returns nil if gossip is not encrypted.
func openKeyring(cfg Config, logger hclog.Logger) (*memberlist.Keyring, error) {
	if len(cfg.Key) == 0 {
		return nil, nil //nolint:nilnil // not encrypted
	}
	keys := append([][]byte{cfg.Key}, cfg.OtherKeys...)
	saved, err := readKeyring(cfg.KeyringPath)
	switch {
	case errors.Is(err, fs.ErrNotExist):
	case err != nil:
		// A power loss can do this: Serf does not write the file atomically.
		logger.Error("gossip keyring cannot be read; using the configured keys", "file", cfg.KeyringPath, "err", err)
	case len(saved) > 0:
		for _, k := range keys {
			if i := corruptCopy(saved, k); i >= 0 {
				logger.Error("a key in the gossip keyring is corrupt; using the configured key instead", "file", cfg.KeyringPath, "key", KeyID(k))
				saved[i] = k
			}
		}
		if !slices.ContainsFunc(saved, func(k []byte) bool { return bytes.Equal(k, cfg.Key) }) {
			logger.Warn("the configured gossip key is not in the keyring, which is used instead; to use the configured key, stop the node and move the keyring file aside",
				"file", cfg.KeyringPath, "configured", KeyID(cfg.Key), "speaks", KeyID(saved[0]))
		}
		// After a rotation, the configured gossip key may be one that the other members have removed.
		keys = saved
	}
	for _, k := range keys {
		if err := checkKey(k); err != nil {
			return nil, err
		}
	}
	return memberlist.NewKeyring(keys, keys[0])
}

// corruptCopy returns the index of a saved key whose text differs from that of key in one character. It returns -1 if
// there is none, or if saved has key itself. Serf's file has no checksum, but two random keys are never so alike.
func corruptCopy(saved [][]byte, key []byte) int {
	found := -1
	for i, k := range saved {
		switch syntax.Distance(base64.StdEncoding.EncodeToString(k), base64.StdEncoding.EncodeToString(key)) {
		case 0:
			return -1
		case 1:
			found = i
		}
	}
	return found
}

// CheckKeyring returns an error if the keyring file at path exists and is not a list of keys.
func CheckKeyring(path string) error {
	if _, err := readKeyring(path); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}

// readKeyring reads a keyring file that Serf has written. The first key is the one to encrypt
// with.
func readKeyring(path string) ([][]byte, error) {
	if path == "" {
		return nil, nil
	}
	text, err := files.ReadText(path, maxKeyringBytes)
	if err != nil {
		return nil, err
	}
	var encoded []string
	if err := json.Unmarshal(text, &encoded); err != nil {
		return nil, errors.New("not a list of keys in JSON") // without the text, which may contain keys
	}
	keys := make([][]byte, len(encoded))
	for i, s := range encoded {
		keys[i], err = ParseKey(s)
		if err != nil {
			return nil, err
		}
	}
	if len(keys) == 0 {
		return nil, errors.New("holds no key")
	}
	return keys, nil
}

// Keyring asks all members for their keys. It blocks for seconds if one of them does not respond.
func (g *Gossip) Keyring() (Keyring, error) {
	done, err := g.beginKeys()
	if err != nil {
		return Keyring{}, err
	}
	defer done()
	ring, _, err := g.listKeys()
	return ring, err
}

// InstallKey makes all members accept a key. If some members did not get it, call InstallKey
// again.
func (g *Gossip) InstallKey(key []byte) (Keyring, error) {
	done, err := g.beginKeys()
	if err != nil {
		return Keyring{}, err
	}
	defer done()
	if err := checkKey(key); err != nil {
		return Keyring{}, keyringErrorf("%v", err)
	}
	ring, byID, err := g.listKeys()
	if err != nil {
		return ring, err
	}
	id := KeyID(key)
	if _, known := byID[id]; !known && len(byID) >= maxKeys {
		return ring, keyringErrorf("the keyring has reached its limit of %d keys; remove old ones", len(byID))
	}
	return g.changeConfirmed(ring, "install", key, g.serf().KeyManager().InstallKey, func(r Keyring) error {
		if k := r.find(id); k.Has < r.Members {
			return keyringErrorf("%d of %d members have key %s; install it again%s", k.Has, r.Members, id, r.silentRemark())
		}
		return nil
	})
}

// UseKey makes all members encrypt with a key. It fails unless every live member has the key.
// Without force, it also fails if storage nodes are down: they might lack the key and be cut off
// when they come back.
func (g *Gossip) UseKey(id string, force bool) (Keyring, error) {
	return g.withKey(id, force, func(ring Keyring, key []byte) (Keyring, error) {
		if k := ring.find(id); k.Has < ring.Members {
			return ring, keyringErrorf("only %d of %d members have key %s, and the others would be cut off; install it first", k.Has, ring.Members, id)
		}
		return g.changeConfirmed(ring, "use", key, g.serf().KeyManager().UseKey, func(r Keyring) error {
			if k := r.find(id); k.Encrypts < r.Members {
				return keyringErrorf("%d of %d members encrypt with key %s; retry the command%s", k.Encrypts, r.Members, id, r.silentRemark())
			}
			return nil
		})
	})
}

// RemoveKey makes all members forget a key. It fails while a live member encrypts with the key.
// Without force, it also fails if storage nodes are down.
func (g *Gossip) RemoveKey(id string, force bool) (Keyring, error) {
	return g.withKey(id, force, func(ring Keyring, key []byte) (Keyring, error) {
		if k := ring.find(id); k.Encrypts > 0 {
			return ring, keyringErrorf("%d of %d members encrypt with key %s; rotate to a new key first", k.Encrypts, ring.Members, id)
		}
		return g.changeConfirmed(ring, "remove", key, g.serf().KeyManager().RemoveKey, func(r Keyring) error {
			if k := r.find(id); k.Has > 0 {
				return keyringErrorf("%d of %d members still have key %s; remove it again", k.Has, r.Members, id)
			}
			return nil
		})
	})
}

func (r Keyring) find(id string) Key {
	for _, k := range r.Keys {
		if k.ID == id {
			return k
		}
	}
	return Key{ID: id}
}

// beginKeys blocks all other keyring operations until the caller calls the returned function.
func (g *Gossip) beginKeys() (done func(), err error) {
	if g.ring == nil {
		return nil, keyringErrorf("this cluster's gossip is not encrypted")
	}
	if !g.beginWork() {
		return nil, ErrClosed
	}
	g.keysMu.Lock()
	return func() {
		g.keysMu.Unlock()
		g.worker.Done()
	}, nil
}

// withKey calls change with the keyring and the key with that id, and blocks other keyring operations meanwhile. It
// fails if a live member has not responded. Without force, it also fails if storage nodes are down.
func (g *Gossip) withKey(id string, force bool, change func(Keyring, []byte) (Keyring, error)) (Keyring, error) {
	done, err := g.beginKeys()
	if err != nil {
		return Keyring{}, err
	}
	defer done()
	ring, byID, err := g.listKeys()
	if err != nil {
		return ring, err
	}
	switch key, known := byID[id]; {
	case !known:
		return ring, keyringErrorf("no member has a key %q; list shows their ids", id)
	case ring.Answered < ring.Members:
		// A silent member may lack the new gossip key, or still encrypt with the old one. The change would cut it off.
		return ring, keyringErrorf("only %d of %d members have responded%s", ring.Answered, ring.Members, ring.silentRemark())
	case len(ring.Down) > 0 && !force:
		return ring, keyringErrorf("%v may lack the key and cannot be asked; bring them back, or force the change and give them the keys before they start", ring.Down)
	default:
		return change(ring, key)
	}
}

// changeConfirmed logs a key change, makes it with op, and returns the result of confirm(check). If a member refuses
// the change, it returns the keyring that the caller passed in, with the error.
func (g *Gossip) changeConfirmed(before Keyring, what string, key []byte, op keyOp, check func(Keyring) error) (Keyring, error) {
	g.log.Info("gossip key: "+what, "key", KeyID(key))
	if err := g.change(what, key, op); err != nil {
		return before, err
	}
	return g.confirm(check)
}

// keyOp asks every member to change a key, which is given in base64.
type keyOp func(key string) (*serf.KeyResponse, error)

// confirm lists the keys until check returns nil, at most keyAttempts times, since responses can get
// lost.
func (g *Gossip) confirm(check func(Keyring) error) (ring Keyring, err error) {
	for range keyAttempts {
		ring, _, err = g.listKeys()
		if err != nil {
			continue
		}
		if err = check(ring); err == nil {
			return ring, nil
		}
	}
	return ring, err
}

// change asks every member to make a change, and again if responses are missing. It fails only if a
// member refuses. The caller has to check the result with confirm.
func (g *Gossip) change(what string, key []byte, op keyOp) error {
	for range keyAttempts {
		resp, err := op(base64.StdEncoding.EncodeToString(key))
		switch {
		case err == nil:
			return nil
		case resp != nil && resp.NumErr > 0:
			return keyringErrorf("%s: refused by %s", what, refusals(resp))
		}
		g.log.Warn("gossip key: not all members have responded", "change", what, "err", err)
	}
	return nil
}

func refusals(resp *serf.KeyResponse) string {
	var all []string
	for from, why := range resp.Messages {
		all = append(all, from+" ("+why+")")
	}
	slices.Sort(all)
	return fmt.Sprint(all)
}

// listKeys asks all members for their keys, and again if responses are missing. It also returns the
// keys by their ids.
func (g *Gossip) listKeys() (Keyring, map[string][]byte, error) {
	var resp *serf.KeyResponse
	var ping *serf.QueryResponse
	for attempt := range keyAttempts {
		if attempt == keyAttempts-1 {
			// Serf counts the responses without naming their senders, so a ping runs beside the last attempt. If it
			// fails, only the names are missing.
			ping, _ = g.serf().Query(serf.InternalQueryPrefix+"ping", nil, &serf.QueryParam{RequestAck: true})
		}
		next, err := g.serf().KeyManager().ListKeys()
		if resp == nil || next.NumResp >= resp.NumResp {
			resp = next
		}
		if err == nil {
			break
		}
		if next.NumErr > 0 {
			return Keyring{}, nil, keyringErrorf("list: refused by %s", refusals(next))
		}
		if next.NumResp == 0 { // not even this member: Serf sent no query
			return Keyring{}, nil, fmt.Errorf("list gossip keys: %w", err)
		}
	}
	ring := Keyring{Members: resp.NumNodes, Answered: resp.NumResp}
	byID := make(map[string][]byte, len(resp.Keys))
	for encoded, has := range resp.Keys {
		key, err := ParseKey(encoded)
		if err != nil {
			return Keyring{}, nil, err
		}
		id := KeyID(key)
		byID[id] = key
		ring.Keys = append(ring.Keys, Key{ID: id, Has: has, Encrypts: resp.PrimaryKeys[encoded]})
	}
	slices.SortFunc(ring.Keys, func(a, b Key) int { return bytes.Compare([]byte(a.ID), []byte(b.ID)) })
	if ping != nil && ring.Answered < ring.Members {
		ring.Silent = g.silentMembers(ping)
	}
	for _, m := range g.serf().Members() {
		switch {
		case m.Status != serf.StatusFailed:
		case Role(m.Tags[tagRole]) == RoleProxy:
			ring.DownProxies = append(ring.DownProxies, m.Name)
		case Role(m.Tags[tagRole]) == RoleStorage && (g.isGone == nil || !g.isGone(m.Name)):
			ring.Down = append(ring.Down, m.Name)
		}
	}
	slices.Sort(ring.Down)
	slices.Sort(ring.DownProxies)
	return ring, byID, nil
}

// silentMembers waits for the end of ping, and returns the sorted ids of the live members that have not acknowledged it.
func (g *Gossip) silentMembers(ping *serf.QueryResponse) (ids []string) {
	acknowledged := map[string]bool{}
	for id := range ping.AckCh() {
		acknowledged[id] = true
	}
	for _, m := range g.serf().Members() {
		if m.Status == serf.StatusAlive && !acknowledged[m.Name] {
			ids = append(ids, m.Name)
		}
	}
	slices.Sort(ids)
	return ids
}

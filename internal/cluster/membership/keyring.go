package membership

import (
	"bytes"
	"cmp"
	"crypto/sha256"
	"encoding/base64"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"slices"
	"strings"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/memberlist"
	"github.com/hashicorp/serf/serf"
	"golang.org/x/sync/errgroup"

	"github.com/logd-io/logd/internal/base/files"
	"github.com/logd-io/logd/internal/base/syntax"
)

const (
	// maxKeys limits the size of the keyring, since memberlist tries every key on a packet that it cannot decrypt.
	maxKeys = 8
	// maxKeyCalls is how many members a node calls at a time.
	maxKeyCalls = 128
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
	Silent      []string // ids of live members that did not respond, or with an error
	Cause       string   // the error of the first silent member
}

// Skipped returns the sorted ids of the members whose keys are unknown, and which a change may have missed.
func (r Keyring) Skipped() []string { return distinct(r.Down, r.DownProxies, r.Silent) }

// silentRemark returns the end of an error that names the silent members, or "".
func (r Keyring) silentRemark() string {
	if len(r.Silent) == 0 {
		return ""
	}
	return fmt.Sprintf(" (no response from %s; %s: %s)", strings.Join(r.Silent, ", "), r.Silent[0], r.Cause)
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
// there is none, or if saved has key itself. The file has no checksum, but two random keys are never so alike.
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

// readKeyring reads a keyring file. The first key is the one to encrypt with.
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
	return g.askAll(keyRequest{Action: actionList}), nil
}

// InstallKey makes all members accept a key. If some members did not get it, call InstallKey
// again.
func (g *Gossip) InstallKey(key []byte) (Keyring, error) {
	done, err := g.beginKeys()
	if err != nil {
		return Keyring{}, err
	}
	defer done()
	req := keyRequest{Action: actionInstall, ID: KeyID(key), Key: key}
	if _, err := changedKeys(g.Keys(), req); err != nil {
		return Keyring{}, keyringErrorf("%v", err)
	}
	ring := g.askAll(req)
	if k := ring.find(req.ID); k.Has < ring.Members {
		return ring, keyringErrorf("%d of %d members have key %s; install it again%s", k.Has, ring.Members, req.ID, ring.silentRemark())
	}
	return ring, nil
}

// UseKey makes all members encrypt with a key. It fails unless every member that responds has the key.
// Without force, it also fails if storage nodes are down or live members do not respond: they might lack the key and be cut off.
func (g *Gossip) UseKey(id string, force bool) (Keyring, error) {
	return g.withKey(id, force, func(ring Keyring) (Keyring, error) {
		if k := ring.find(id); k.Has < ring.Answered {
			return ring, keyringErrorf("only %d of %d members have key %s, and the others would be cut off; install it first", k.Has, ring.Members, id)
		}
		after := g.askAll(keyRequest{Action: actionUse, ID: id})
		if k := after.find(id); k.Encrypts < after.Answered || after.hasNewSilence(ring) {
			return after, keyringErrorf("%d of %d members encrypt with key %s; retry the command%s", k.Encrypts, after.Members, id, after.silentRemark())
		}
		return after, nil
	})
}

// RemoveKey makes all members forget a key. It fails while a member that responds encrypts with the key.
// Without force, it also fails if storage nodes are down or live members do not respond.
func (g *Gossip) RemoveKey(id string, force bool) (Keyring, error) {
	return g.withKey(id, force, func(ring Keyring) (Keyring, error) {
		if k := ring.find(id); k.Encrypts > 0 {
			return ring, keyringErrorf("%d of %d members encrypt with key %s; rotate to a new key first", k.Encrypts, ring.Members, id)
		}
		after := g.askAll(keyRequest{Action: actionRemove, ID: id})
		if k := after.find(id); k.Has > 0 || after.hasNewSilence(ring) {
			return after, keyringErrorf("%d of %d members may still have key %s; remove it again%s", k.Has+len(after.Silent), after.Members, id, after.silentRemark())
		}
		return after, nil
	})
}

// hasNewSilence reports whether a member is silent that was not silent in the earlier keyring.
func (r Keyring) hasNewSilence(earlier Keyring) bool {
	return slices.ContainsFunc(r.Silent, func(id string) bool { return !slices.Contains(earlier.Silent, id) })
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

// withKey calls change with the keyring, and blocks other keyring operations meanwhile. It fails if no member has a key with
// that id. Without force, it also fails if a live member has not responded, or if storage nodes are down.
func (g *Gossip) withKey(id string, force bool, change func(Keyring) (Keyring, error)) (Keyring, error) {
	done, err := g.beginKeys()
	if err != nil {
		return Keyring{}, err
	}
	defer done()
	switch ring := g.askAll(keyRequest{Action: actionList}); {
	case ring.find(id).Has == 0:
		return ring, keyringErrorf("no member has a key %q; list shows their ids", id)
	case len(ring.Silent) > 0 && !force:
		// A silent member may lack the new gossip key, or still encrypt with the old one. With force, that is intended: a revoked
		// sidecar stays in gossip, and must not hold up the rotation.
		return ring, keyringErrorf("only %d of %d members have responded%s; retry, or force the change, which may cut the others off",
			ring.Answered, ring.Members, ring.silentRemark())
	case len(ring.Down) > 0 && !force:
		return ring, keyringErrorf("%v may lack the key and cannot be asked; bring them back, or force the change and give them the keys before they start", ring.Down)
	default:
		return change(ring)
	}
}

// memberKeys is the outcome of a keyRequest at one member.
type memberKeys struct {
	member string
	ids    []string // the first is that of the key that encrypts; not empty unless err is set
	err    error
}

// askAll sends a request to all live members, this one included, and summarizes their keys afterwards.
func (g *Gossip) askAll(req keyRequest) Keyring {
	if req.Action != actionList {
		g.log.Info("gossip key: "+string(req.Action), "key", req.ID)
	}
	var ring Keyring
	var called []serf.Member
	for _, m := range g.serf().Members() {
		switch role := Role(m.Tags[tagRole]); {
		case m.Name == g.id:
		case m.Status == serf.StatusAlive:
			called = append(called, m)
		case m.Status != serf.StatusFailed:
		case role == RoleProxy:
			ring.DownProxies = append(ring.DownProxies, m.Name)
		case role == RoleStorage && (g.isGone == nil || !g.isGone(m.Name)):
			ring.Down = append(ring.Down, m.Name)
		}
	}
	slices.Sort(ring.Down)
	slices.Sort(ring.DownProxies)

	results := make([]memberKeys, len(called))
	var calls errgroup.Group
	calls.SetLimit(maxKeyCalls)
	for i, m := range called {
		calls.Go(func() error {
			ids, err := g.callKeys(&m, req)
			results[i] = memberKeys{m.Name, ids, err}
			return nil
		})
	}
	ids, err := g.applyToOwnKeys(req)
	_ = calls.Wait() // results has the errors
	ring.count(append(results, memberKeys{g.id, ids, err}))
	return ring
}

// count fills in the live members and their keys.
func (r *Keyring) count(results []memberKeys) {
	slices.SortFunc(results, func(a, b memberKeys) int { return strings.Compare(a.member, b.member) })
	r.Members = len(results)
	keys := map[string]Key{}
	for _, result := range results {
		if result.err != nil {
			r.Silent = append(r.Silent, result.member)
			r.Cause = cmp.Or(r.Cause, result.err.Error())
			continue
		}
		r.Answered++
		for _, id := range distinct(result.ids) {
			key := keys[id]
			key.ID = id
			key.Has++
			if id == result.ids[0] {
				key.Encrypts++
			}
			keys[id] = key
		}
	}
	r.Keys = slices.SortedFunc(maps.Values(keys), func(a, b Key) int { return strings.Compare(a.ID, b.ID) })
}

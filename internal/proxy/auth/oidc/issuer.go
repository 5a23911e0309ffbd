package oidc

import (
	"cmp"
	"context"
	"crypto/sha256"
	"slices"
	"sync"
	"time"

	"github.com/go-jose/go-jose/v4/jwt"
	"github.com/hashicorp/go-hclog"
	lru "github.com/hashicorp/golang-lru/v2"

	"github.com/logd-io/logd/config"
	"github.com/logd-io/logd/internal/base/wait"
	"github.com/logd-io/logd/internal/wire/authtoken"
)

const (
	// refreshInterval is how long a withdrawn key may stay in use.
	refreshInterval = 5 * time.Minute
	// minInterval is the pause after each fetch, so that made-up tokens cannot make the proxy flood the issuer.
	minInterval = 10 * time.Second
	// firstPause replaces minInterval while there are no keys, and doubles until it reaches it.
	firstPause = 250 * time.Millisecond
	// maxFetchWait is how long after the start of a fetch calls may wait for it. A call that waits stops its connection.
	maxFetchWait = time.Second
	// maxUnknownKeys is how many ids of unknown keys an issuer remembers.
	maxUnknownKeys = 100
	// maxTries bounds the work for a token that names no key, or an id that many keys have.
	maxTries = 100
)

// issuer has the keys for one jwt block.
type issuer struct {
	config.JWT
	source  func(context.Context, config.JWT) (keySet, error) // fetchKeys, except in tests with virtual time
	store   keyStore
	log     hclog.Logger
	metrics issuerMetrics
	wanted  chan struct{} // one token: run should fetch

	mu      sync.Mutex
	keys    []*key       // guarded by mu; replaced, never changed
	skipped []skippedKey // of the last good fetch; guarded by mu; replaced, never changed
	fetch   *fetch       // guarded by mu; the one in flight or about to begin, or nil
	mayWait bool         // guarded by mu; a fetch would begin at once, and the last one has not failed
	// begun counts the fetches, and succeeded is the number of the last good one. Both are guarded by mu.
	begun, succeeded uint64
	// unknown has, by the hash of a key's id, the value of begun when a token first named it. It is guarded by mu.
	unknown *lru.Cache[[sha256.Size]byte, uint64]
}

// fetch is an attempt for which calls may wait.
type fetch struct {
	deadline time.Time
	done     chan struct{}
}

func newFetch() *fetch {
	return &fetch{deadline: time.Now().Add(maxFetchWait), done: make(chan struct{})}
}

func newIssuer(block config.JWT, dir string, log hclog.Logger, m *metrics) *issuer {
	i := &issuer{
		JWT: block, source: fetchKeys, store: newKeyStore(dir, block), log: log, metrics: m.of(block.Name),
		wanted: make(chan struct{}, 1), mayWait: true,
	}
	i.unknown, _ = lru.New[[sha256.Size]byte, uint64](maxUnknownKeys) // it fails only for a size below 1
	stored, err := i.store.load()
	if err != nil {
		log.Warn("the proxy ignores the issuer's stored keys", "err", err)
	}
	i.keys, _ = replaceKeys(nil, stored)
	i.metrics.keys.Set(float64(len(i.keys)))
	return i
}

func (i *issuer) currentKeys() []*key {
	i.mu.Lock()
	defer i.mu.Unlock()
	return i.keys
}

func (i *issuer) audienceClaim() string { return cmp.Or(i.AudienceClaim, "aud") }

// signerOf returns the key that has signed a token.
func (i *issuer) signerOf(token *jwt.JSONWebToken) (*key, error) {
	id, algorithm := token.Headers[0].KeyID, token.Headers[0].Algorithm
	if signer, _ := findSigner(i.currentKeys(), token); signer != nil {
		return signer, nil
	}
	// The issuer may have begun to use a new key, perhaps under an old id.
	firstSeen := i.noteUnknown(id)
	i.requestFetch()
	i.awaitFetch()

	i.mu.Lock()
	keys, skipped := i.keys, i.skipped
	isAbsent := i.succeeded > firstSeen
	i.mu.Unlock()
	signer, named := findSigner(keys, token)
	unusable := slices.IndexFunc(skipped, func(k skippedKey) bool { return k.id == id })
	switch {
	case signer != nil:
		return signer, nil
	case len(named) > maxTries:
		return nil, refusal("the token's key id %.100q fits %d keys of the issuer %s, which exceeds the limit of %d: make the issuer give each key an id, and name it in the header kid",
			id, len(named), i.Name, maxTries)
	case len(named) == 1 && !named[0].isFor(algorithm):
		return nil, refusal("the token's signature is wrong: it has the algorithm %s, but the issuer %s publishes its key for %s", algorithm, i.Name, named[0].Algorithm)
	case len(named) > 0:
		return nil, refusal("the token's signature is wrong for its algorithm %s and its key id %.100q", algorithm, id)
	case unusable >= 0:
		return nil, refusal("the token is signed with a key of the issuer %s that the proxy cannot use: %s", i.Name, skipped[unusable])
	case isAbsent:
		return nil, refusal("the token is signed with the key %.100q, which the issuer %s does not publish: request a new token", id, i.Name)
	}
	// Only a fetch that began after the token arrived can prove it wrong. Kafka's clients never retry a refusal (J3).
	return nil, authtoken.NoKey(i.Name)
}

// findSigner returns those of keys that the token names, and the one that has signed it, or nil. A token without an id
// names all.
func findSigner(keys []*key, token *jwt.JSONWebToken) (signer *key, named []*key) {
	id := token.Headers[0].KeyID
	named = slices.DeleteFunc(slices.Clone(keys), func(k *key) bool { return id != "" && k.KeyID != id })
	tried := named[:min(len(named), maxTries)]
	if i := slices.IndexFunc(tried, func(k *key) bool { return k.hasSigned(token) }); i >= 0 {
		return named[i], named
	}
	return nil, named
}

// noteUnknown returns how many fetches had begun when a token first named the key id.
func (i *issuer) noteUnknown(id string) uint64 {
	sum := sha256.Sum256([]byte(id)) // an id can take kilobytes
	i.mu.Lock()
	defer i.mu.Unlock()
	if begun, ok := i.unknown.Get(sum); ok {
		return begun
	}
	i.unknown.Add(sum, i.begun)
	return i.begun
}

// requestFetch makes run fetch the keys once minInterval allows it.
func (i *issuer) requestFetch() {
	i.mu.Lock()
	defer i.mu.Unlock()
	if i.mayWait && i.fetch == nil {
		i.fetch = newFetch()
	}
	wait.Wake(i.wanted)
}

// expectFirstFetch lets awaitFetch wait even if run has not begun yet.
func (i *issuer) expectFirstFetch() {
	i.mu.Lock()
	defer i.mu.Unlock()
	if i.begun == 0 && i.fetch == nil {
		i.fetch = newFetch()
	}
}

// awaitFetch waits for the fetch in flight, if there is one, until its deadline.
func (i *issuer) awaitFetch() {
	i.mu.Lock()
	f := i.fetch
	i.mu.Unlock()
	if f != nil {
		wait.SleepUnless(time.Until(f.deadline), f.done)
	}
}

// run fetches the keys until ctx ends.
func (i *issuer) run(ctx context.Context) {
	var lastFailure string
	for attempts := 0; ; attempts++ {
		err := i.refresh(ctx)
		if ctx.Err() != nil {
			return
		}
		lastFailure = i.report(err, lastFailure)
		pause := minInterval
		if len(i.currentKeys()) == 0 {
			pause = wait.Doubled(firstPause, attempts, minInterval)
		}
		if wait.Sleep(ctx, pause) != nil {
			return
		}
		if err == nil && i.KeysFile == "" {
			i.awaitRequest(ctx, refreshInterval-pause)
		}
	}
}

// awaitRequest waits until a token needs a fetch, for at most d.
func (i *issuer) awaitRequest(ctx context.Context, d time.Duration) {
	i.mu.Lock()
	i.mayWait = true
	i.mu.Unlock()
	ctx, cancel := context.WithTimeout(ctx, d)
	defer cancel()
	_ = wait.For(ctx, i.wanted) // the timeout leads to a fetch too
}

// refresh fetches the keys once. After a failure, the known keys stay (J3).
func (i *issuer) refresh(ctx context.Context) error {
	i.beginFetch()
	next, err := i.source(ctx, i.JWT)
	hasChanged, newlySkipped := i.endFetch(next)
	if err != nil {
		return err
	}
	if hasChanged {
		i.log.Info("the issuer's keys are loaded", "keys", len(next.usable))
	}
	i.logSkipped(newlySkipped)
	if err := i.store.save(next.usable); err != nil {
		i.log.Warn("the proxy cannot store the issuer's keys, so after a restart it needs the issuer", "err", err)
	}
	return nil
}

// logSkipped tells the operator of keys that verify no token (J6).
func (i *issuer) logSkipped(keys []skippedKey) {
	const maxLines = 10
	for _, k := range keys[:min(len(keys), maxLines)] {
		level := hclog.Warn
		if k.why == forEncryption {
			level = hclog.Info
		}
		i.log.Log(level, "the proxy skips a key of the issuer, and refuses its tokens", "cause", k.String())
	}
	if len(keys) > maxLines {
		i.log.Warn("the proxy skips further keys of the issuer", "keys", len(keys)-maxLines)
	}
}

func (i *issuer) beginFetch() {
	i.mu.Lock()
	defer i.mu.Unlock()
	i.begun++
	if i.mayWait && i.fetch == nil {
		i.fetch = newFetch()
	}
	i.mayWait = false
	select {
	case <-i.wanted: // this fetch serves the earlier requests
	default:
	}
}

// endFetch activates the fetched keys, of which there are none after a failure. It wakes the calls that wait.
func (i *issuer) endFetch(next keySet) (hasChanged bool, newlySkipped []skippedKey) {
	i.mu.Lock()
	defer i.mu.Unlock()
	if len(next.usable) > 0 {
		i.keys, hasChanged = replaceKeys(i.keys, next.usable)
		if !slices.Equal(i.skipped, next.skipped) {
			newlySkipped = next.skipped
		}
		i.skipped = next.skipped
		i.succeeded = i.begun
		i.metrics.keys.Set(float64(len(i.keys)))
	}
	if i.fetch != nil {
		close(i.fetch.done)
		i.fetch = nil
	}
	return hasChanged, newlySkipped
}

// report logs the outcome of a fetch if it differs from the last one. It returns the text of err, or "".
func (i *issuer) report(err error, lastFailure string) string {
	if err == nil {
		i.metrics.isFailing.Set(0)
		if lastFailure != "" {
			i.log.Info("the proxy can fetch the issuer's keys again")
		}
		return ""
	}
	i.metrics.isFailing.Set(1)
	if err.Error() != lastFailure {
		i.log.Error("the proxy cannot fetch the issuer's keys; it keeps the known ones, and tries again", "known_keys", len(i.currentKeys()), "err", err)
	}
	return err.Error()
}

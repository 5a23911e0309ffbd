package bucket

import (
	"bytes"
	"context"
	"crypto/rand"
	"errors"
	"strings"
	"time"
)

// Expiry says that a lifecycle rule of the store will delete an object. It is zero if none will.
type Expiry struct {
	Rule string
	At   time.Time // in UTC; zero: the date is unreadable, so the object may go at any time
}

// IsSet reports whether a rule applies.
func (e Expiry) IsSet() bool { return e.Rule != "" }

// Date returns At for a message.
func (e Expiry) Date() string {
	if e.At.IsZero() {
		return "an unknown date"
	}
	return e.At.Format(time.DateOnly)
}

// Expirer is a Store that can have lifecycle rules.
type Expirer interface {
	// Expiry returns what the current rules say about an object that is not empty.
	Expiry(ctx context.Context, name string) (Expiry, error)
}

// FindExpiry returns the expiry of one pack or, in a prefix without packs, of a small object that it writes and deletes.
func FindExpiry(ctx context.Context, s Store) (Expiry, error) {
	expirer, ok := s.(Expirer)
	if !ok {
		return Expiry{}, nil
	}
	for o, err := range s.List(ctx, PacksDir) {
		if err != nil {
			return Expiry{}, err
		}
		if strings.HasSuffix(o.Name, ".pack") {
			return expirer.Expiry(ctx, o.Name)
		}
	}
	data := []byte("logd looks for a lifecycle rule")
	probe := Describe(ProbesDir+rand.Text(), data)
	if err := s.Put(ctx, probe, bytes.NewReader(data)); err != nil && !errors.Is(err, ErrNotEncrypted) { // that one is stored
		return Expiry{}, err
	}
	expiry, err := expirer.Expiry(ctx, probe.Name)
	return expiry, errors.Join(err, s.Delete(ctx, probe.Name))
}

package s3

import (
	"bytes"
	"context"
	"crypto/rand"
	"errors"
	"strings"

	"github.com/logd-io/logd/internal/replica/store/bucket"
)

// Replace implements bucket.Store.
//
// Ceph sends an ETag in quotes, but matches it only without them. So if a store refuses the version that it still reports,
// Replace tries the other spelling, and keeps the one that works. Every attempt has a condition.
func (s *Store) Replace(ctx context.Context, name string, data []byte, version string) error {
	isBare := s.wantsBareETags.Load()
	usual := spell(version, isBare)
	other := spell(version, !isBare)
	refusal := s.writeIf(ctx, name, data, usual)
	if !errors.Is(refusal, bucket.ErrChanged) || other == usual {
		return refusal
	}
	_, current, err := s.Load(ctx, name)
	if err != nil && !bucket.IsBad(err) {
		return err
	}
	// The object has really changed, so the spelling was not the reason.
	if current != version {
		return refusal
	}
	if err := s.checkSpelling(ctx, !isBare); err != nil {
		return err
	}
	if err := s.writeIf(ctx, name, data, other); err != nil {
		return err
	}
	s.wantsBareETags.Store(!isBare)
	return nil
}

// spell returns a version as it is, or without its quotes.
func spell(version string, isBare bool) string {
	if bare := strings.Trim(version, `"`); isBare && bare != "" {
		return bare
	}
	return version
}

// checkSpelling returns nil if the store refuses a wrong ETag in that spelling. A store that skips a header which it cannot
// parse would let two clusters overwrite each other's head.
func (s *Store) checkSpelling(ctx context.Context, isBare bool) error {
	const wrongETag = `"00000000000000000000000000000000"`
	name := bucket.ProbesDir + rand.Text()
	data := []byte("logd checks conditional writes")
	defer func() { _ = s.Delete(ctx, name) }() // a leftover is harmless
	if err := s.Put(ctx, bucket.Describe(name, data), bytes.NewReader(data)); err != nil {
		return err
	}
	switch err := s.writeIf(ctx, name, data, spell(wrongETag, isBare)); {
	case err == nil:
		return bucket.ErrIgnoresConditions
	case errors.Is(err, bucket.ErrChanged):
		return nil
	default:
		return err
	}
}

func (s *Store) writeIf(ctx context.Context, name string, data []byte, version string) error {
	body := bytes.NewReader(bytes.Clone(data)) // a failed request may still read it
	return s.write(ctx, request{op: opReplace, Object: bucket.Describe(name, data), body: body, version: version})
}

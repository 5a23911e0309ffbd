package bucket

import (
	"bytes"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
)

// ChooseStore is the remedy for a store that cannot work.
const ChooseStore = "choose another store from the table in docs/ops/bucket.md"

var (
	// ErrIgnoresConditions refuses a store in which two clusters could overwrite each other's head unnoticed.
	ErrIgnoresConditions = errors.New("the store ignores conditions on writes (If-Match and If-None-Match); upgrade it, or " + ChooseStore)
	// ErrNotEncrypted fails a write that the store has accepted, but perhaps without its KMS key.
	ErrNotEncrypted = errors.New("the store does not confirm the encryption with a KMS key; set up its KMS, or remove the bucket's kms_key")
)

// Check tries all that a cluster needs of a store, on an object of its own. It names each step that has passed to passed,
// and returns the error of the first that fails.
func Check(ctx context.Context, s Store, passed func(step string)) (err error) {
	name := ProbesDir + rand.Text()
	data := []byte("logd checks this bucket")
	var version string
	refuses := func(version string) error {
		return expect(s.Replace(ctx, name, []byte("wrong"), version), ErrChanged, ErrIgnoresConditions)
	}
	load := func(want []byte) error {
		got, v, err := s.Load(ctx, name)
		version = v
		if err == nil && !bytes.Equal(got, want) {
			return fmt.Errorf("the store returned %.40q after %q was written; it must be strongly consistent", got, want)
		}
		return err
	}
	for i, step := range []struct {
		name string
		run  func() error
	}{
		{"write", func() error { return s.Put(ctx, Describe(name, data), bytes.NewReader(data)) }},
		{"read", func() error { return load(data) }},
		{"read a range", func() error { return checkRange(ctx, s, name, data) }},
		{"list", func() error {
			for _, err := range s.List(ctx, name) {
				return err
			}
			return errors.New("the listing lacks a new object; the store must be strongly consistent")
		}},
		{"refuse to create an existing object", func() error { return refuses("") }},
		{"replace the current version", func() error { return s.Replace(ctx, name, data[1:], version) }},
		{"refuse to replace an old version", func() error { return errors.Join(refuses(version), load(data[1:])) }},
		{"delete", func() error { return s.Delete(ctx, name) }},
		{"report a missing object", func() error {
			return expect(load(data[1:]), ErrNotFound, errors.New("a deleted object is still there"))
		}},
	} {
		if err := step.run(); err != nil {
			if i > 0 || errors.Is(err, ErrNotEncrypted) {
				_ = s.Delete(ctx, name) // a leftover is harmless
			}
			return fmt.Errorf("%s fails the check %q: %w", s.URL(), step.name, err)
		}
		passed(step.name)
	}
	return nil
}

// expect returns nil if err is the wanted one, and ifNil if there is none.
func expect(err, want, ifNil error) error {
	switch {
	case err == nil:
		return ifNil
	case errors.Is(err, want):
		return nil
	}
	return err
}

func checkRange(ctx context.Context, s Store, name string, data []byte) error {
	body, err := s.Get(ctx, name, 5, 6)
	if err != nil {
		return err
	}
	defer body.Close()
	got, err := io.ReadAll(body)
	if err == nil && !bytes.Equal(got, data[5:11]) {
		return fmt.Errorf("the store returned %.40q instead of %q", got, data[5:11])
	}
	return err
}

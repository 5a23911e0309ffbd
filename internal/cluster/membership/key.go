package membership

import (
	"crypto/rand"
	"encoding/base64"
	"fmt"
	"strings"
)

// KeyBytes is the length of the keys that GenerateKey makes (AES-256).
const KeyBytes = 32

// KeyError reports that a string or byte slice is not a valid gossip key. It never contains the key.
type KeyError struct{ Reason string }

func (e *KeyError) Error() string { return "gossip key: " + e.Reason }

// GenerateKey returns a new random key in the form that ParseKey reads.
func GenerateKey() string {
	key := make([]byte, KeyBytes)
	_, _ = rand.Read(key) // never fails: the runtime aborts instead
	return base64.StdEncoding.EncodeToString(key)
}

// ParseKey decodes a key of 16, 24 or 32 bytes from base64, as in a configuration file.
func ParseKey(s string) ([]byte, error) {
	key, err := base64.StdEncoding.DecodeString(strings.TrimSpace(s))
	if err != nil {
		return nil, &KeyError{"not base64; make a key with logd keygen"}
	}
	return key, checkKey(key)
}

func checkKey(key []byte) error {
	switch len(key) {
	case 16, 24, 32:
		return nil
	}
	return &KeyError{fmt.Sprintf("%d bytes instead of 16, 24 or 32; make a key with logd keygen", len(key))}
}

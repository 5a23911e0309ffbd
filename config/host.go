package config

import (
	"encoding/base64"
	"errors"
	"fmt"
	"net"
	"os"
	"strconv"
	"strings"

	"github.com/logd-io/logd/internal/base/files"
)

// GossipKeyLen is the length of a gossip key in bytes.
const GossipKeyLen = 32

// parseGossipKey decodes a gossip key in the format of `logd keygen`.
func parseGossipKey(encoded string) ([]byte, error) {
	key, err := base64.StdEncoding.DecodeString(strings.TrimSpace(encoded))
	if err != nil {
		return nil, errors.New("not base64: make one with `logd keygen`")
	}
	if len(key) != GossipKeyLen {
		return nil, fmt.Errorf("%d bytes, and must be %d: make one with `logd keygen`", len(key), GossipKeyLen)
	}
	return key, nil
}

// gossipKeys returns the gossip key in the configuration, or all gossip keys in the file.
func gossipKeys(inline, file string) ([][]byte, error) {
	if file == "" {
		key, err := parseGossipKey(inline)
		return [][]byte{key}, err
	}
	info, err := os.Stat(file)
	if err != nil {
		return nil, fmt.Errorf("gossip key: %w", err)
	}
	if err := files.CheckSecretMode(file, info.Mode()); err != nil {
		return nil, fmt.Errorf("gossip key: %w", err)
	}
	content, err := files.ReadText(file, files.MaxText)
	if err != nil {
		return nil, fmt.Errorf("gossip key: %w", err)
	}
	var keys [][]byte
	for word := range strings.FieldsSeq(string(content)) {
		key, err := parseGossipKey(word)
		if err != nil {
			return nil, fmt.Errorf("gossip key: %s: %w", file, err)
		}
		keys = append(keys, key)
	}
	if len(keys) == 0 {
		return nil, fmt.Errorf("gossip key: %s: the file contains no key: make one with `logd keygen`", file)
	}
	return keys, nil
}

// checkHostPort returns an error if addr is not a valid host:port. An empty host and port 0 are valid only in an
// address to listen on (bind is true).
func checkHostPort(addr string, bind bool) error {
	host, port, err := net.SplitHostPort(addr)
	if err != nil {
		return fmt.Errorf("%q is not host:port", addr)
	}
	n, err := strconv.Atoi(port)
	switch {
	case err != nil || n < 0 || n > 65535:
		return fmt.Errorf("%q: the port must be 0 to 65535", addr)
	case n == 0 && !bind:
		return fmt.Errorf("%q: port 0 cannot be dialled", addr)
	case !bind && host == "":
		return fmt.Errorf("%q has no host", addr)
	}
	return nil
}

// Package tokenfile adds tokens to a proxy's listener.token_file.
package tokenfile

import (
	"bytes"
	"crypto/rand"
	"crypto/sha256"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"time"

	"github.com/logd-io/logd/internal/base/files"
	"github.com/logd-io/logd/internal/proxy/auth/tokens"
)

// Add appends the hash of a new token to the file at path, which it creates if necessary, and returns the token. The
// principal must pass tlsconf.CheckName. A token with the zero time never expires.
func Add(path, principal string, expires time.Time) (token string, err error) {
	separator, err := checkFile(path)
	if err != nil {
		return "", err
	}
	token = rand.Text()
	line := fmt.Sprintf("%s%x %s", separator, sha256.Sum256([]byte(token)), principal)
	if !expires.IsZero() {
		line += " " + expires.UTC().Format(time.RFC3339)
	}
	// Appending keeps the file's owner and mode, and the lines of a concurrent command. The file holds no secret.
	f, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_APPEND, 0o644)
	if err != nil {
		return "", err
	}
	_, err = f.WriteString(line + "\n")
	if err := errors.Join(err, f.Sync(), f.Close()); err != nil {
		return "", fmt.Errorf("%w; remove the file's last line if it is incomplete", err)
	}
	return token, nil
}

// checkFile refuses a file in which a further line would have no effect. It returns what must precede that line.
func checkFile(path string) (separator string, _ error) {
	stored, err := files.Read(path, files.MaxText)
	if errors.Is(err, fs.ErrNotExist) {
		return "", nil
	}
	if err != nil {
		return "", err
	}
	if _, err := tokens.Open(path); err != nil {
		return "", fmt.Errorf("a proxy would refuse the file: %w", err)
	}
	switch text, _ := files.UTF8(stored); { // tokens.Open has decoded it too
	case !bytes.Equal(text, files.TrimMark(stored)): // the old lines and the new one could not both be read
		return "", fmt.Errorf("%s is in UTF-16, or its lines end in CR: save it as UTF-8 with LF first", path)
	case len(stored) > 0 && !bytes.HasSuffix(stored, []byte("\n")):
		return "\n", nil
	}
	return "", nil
}

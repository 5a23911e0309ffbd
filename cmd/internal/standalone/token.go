package standalone

import (
	"context"
	"crypto/rand"
	"crypto/sha256"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"strings"
	"time"

	"github.com/logd-io/logd/internal/base/files"
	"github.com/logd-io/logd/internal/base/syntax"
	"github.com/logd-io/logd/internal/base/wait"
	"github.com/logd-io/logd/pkg/vfs"
)

// TokenVariable holds the token, if the operator chooses it.
const TokenVariable = "LOGD_TOKEN"

const (
	tokenFile  = "token"        // one token per line
	hashesFile = "token-hashes" // the same tokens as a listener.token_file

	minTokenLength, maxTokenLength = 16, 1024
	maxTokenFileBytes              = 64 << 10
)

// tokenSource says where a server's tokens come from. The first line of hashesFile names it, so that Token can refuse
// to show or rotate a token that has no effect.
type tokenSource string

const (
	noToken      tokenSource = "nowhere"
	fromFile     tokenSource = "the data directory"
	fromVariable tokenSource = TokenVariable
	fromSetting  tokenSource = "listener.token_file"
)

func (s tokenSource) header() string { return "# The tokens come from " + string(s) + ".\n" }

// checkToken refuses a token that is easy to guess or does not fit into a header. Its error never quotes the token.
func checkToken(token string) error {
	if !syntax.IsVisible(token) {
		return errors.New("a token may contain only printable ASCII without spaces")
	}
	if n := len(token); n < minTokenLength || n > maxTokenLength {
		return fmt.Errorf("the token has %d characters, but needs %d to %d: make one with logd keygen", n, minTokenLength, maxTokenLength)
	}
	return nil
}

// parseTokens returns the tokens of a token file. There is at least one.
func parseTokens(text []byte) (tokens []string, err error) {
	for i, line := range strings.Split(string(text), "\n") {
		line = files.Unquote(line)
		if line == "" {
			continue
		}
		if err := checkToken(line); err != nil {
			return nil, fmt.Errorf("line %d: %w", i+1, err)
		}
		tokens = append(tokens, line)
	}
	if len(tokens) == 0 {
		return nil, errors.New("the file is empty: make a token with logd serve token -rotate")
	}
	return tokens, nil
}

func (d dir) readTokens() ([]string, error) {
	text, err := files.ReadText(d.file(tokenFile), maxTokenFileBytes)
	if err != nil {
		return nil, d.explain(err)
	}
	tokens, err := parseTokens(text)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", d.file(tokenFile), err)
	}
	return tokens, nil
}

// generateToken writes a new token, unless there is one and replace is false.
func (d dir) generateToken(replace bool) error {
	// Only a file that is certainly absent is made again: a new token would lock out all clients.
	if _, err := os.Lstat(d.file(tokenFile)); !replace && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return vfs.WriteFileAtomic(vfs.OS{}, d.file(tokenFile), []byte(rand.Text()+"\n"))
}

// publishTokens writes the hashes of the current tokens. The proxy notices the new file by itself.
func (d dir) publishTokens(source tokenSource, variable string) (err error) {
	var tokens []string
	switch source {
	case fromVariable:
		tokens = []string{variable}
	case fromFile:
		tokens, err = d.readTokens()
		if err != nil {
			return err
		}
	}
	text := []byte(source.header())
	for _, token := range tokens {
		text = fmt.Appendf(text, "%x %s\n", sha256.Sum256([]byte(token)), Principal)
	}
	return writeIfChanged(d.generated(hashesFile), string(text))
}

// Token returns the first token of the server in dataDir. With rotate, it first replaces all tokens with a new one.
// While there is no token, it waits until ctx ends, because the server may be starting.
func Token(ctx context.Context, dataDir string, rotate bool) (string, error) {
	for {
		token, err := dir(dataDir).token(rotate)
		mayBeStarting := errors.Is(err, fs.ErrNotExist) || errors.Is(err, errNoToken)
		if !mayBeStarting {
			return token, err
		}
		if wait.Sleep(ctx, 100*time.Millisecond) != nil {
			return token, err
		}
	}
}

var errNoToken = errors.New("the server requires no token, because it serves only this machine")

func (d dir) token(rotate bool) (string, error) {
	if err := d.checkNotParent(); err != nil {
		return "", err
	}
	hashes, _ := files.Read(d.generated(hashesFile), files.MaxText) // without it, the token file decides
	if strings.HasPrefix(string(hashes), noToken.header()) {
		return "", errNoToken
	}
	for _, source := range []tokenSource{fromVariable, fromSetting} {
		if strings.HasPrefix(string(hashes), source.header()) {
			return "", fmt.Errorf("the server takes its tokens from %s: look them up or change them there", source)
		}
	}
	if rotate {
		// In a mistyped directory the rotation would seem to work, and the real token would stay valid.
		if err := d.checkUsed(); err != nil {
			return "", err
		}
		if err := d.generateToken(true); err != nil {
			return "", d.explain(err)
		}
	}
	tokens, err := d.readTokens()
	if err != nil {
		return "", err
	}
	return tokens[0], nil
}

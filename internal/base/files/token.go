package files

import (
	"fmt"
	"strings"
)

// maxTokenFile has space for the largest token that a proxy accepts, also in UTF-16.
const maxTokenFile = 32 << 10

// ReadToken returns the bearer token that a file contains. Its errors never quote the content.
func ReadToken(path string) (string, error) {
	text, err := ReadText(path, maxTokenFile)
	if err != nil {
		return "", err
	}
	words := strings.Fields(Unquote(string(text)))
	switch {
	case len(words) == 0:
		return "", fmt.Errorf("%s is empty", path)
	case strings.HasPrefix(words[0], `{"`) || words[0] == "{":
		return "", fmt.Errorf("%s has JSON: it must contain only the token, such as the output of jq -r .access_token", path)
	case len(words) > 1:
		return "", fmt.Errorf("%s has %d words: it must contain only the token, not the hashes of a proxy's token_file", path, len(words))
	}
	return words[0], nil
}

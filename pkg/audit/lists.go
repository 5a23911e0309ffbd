package audit

import (
	"fmt"
	"strings"
	"unicode/utf8"

	"github.com/logd-io/logd/internal/base/files"
	"github.com/logd-io/logd/internal/wire/offsets"
)

// seams are what joining files leaves between them. Ctrl-Z ends the files of Windows' copy command.
var seams = strings.NewReplacer(files.Mark, " ", "\x1a", " ")

// listText decodes the content of a file of hashes or offsets.
func listText(content string) (string, error) {
	// These lists are ASCII, which has zero bytes in UTF-16. A shell's "$(cat heads)" drops them.
	if !utf8.ValidString(content) && !strings.Contains(content, "\x00") {
		return "", fmt.Errorf("%.40q is not UTF-8: save its file as UTF-8", content)
	}
	text, err := files.Text([]byte(content))
	return seams.Replace(string(text)), err
}

// ParseHeads parses hashes that white space or commas separate, such as the content of a file of heads. That may have none.
func ParseHeads(text string) (heads []Hash, _ error) {
	text, err := listText(text)
	if err != nil {
		return nil, err
	}
	for item := range strings.FieldsSeq(strings.ReplaceAll(text, ",", " ")) {
		head, err := ParseHash(item)
		if err != nil {
			return nil, err
		}
		heads = append(heads, head)
	}
	return heads, nil
}

// ParseRanges parses offsets as logd erase prints them, like "3,17,20-29".
func ParseRanges(text string) ([]Range, error) {
	text, err := listText(text)
	if err != nil {
		return nil, err
	}
	return offsets.Parse(files.Unquote(text))
}

// ParseErased is ParseRanges for each line of a text, such as the content of a file of approved erasures. That may have none.
func ParseErased(text string) (erased []Range, _ error) {
	text, err := listText(text)
	if err != nil {
		return nil, err
	}
	isLineEnd := func(r rune) bool { return r == '\n' || r == '\r' }
	for line := range strings.FieldsFuncSeq(text, isLineEnd) {
		if strings.TrimSpace(line) == "" {
			continue
		}
		more, err := ParseRanges(line)
		if err != nil {
			return nil, err
		}
		erased = append(erased, more...)
	}
	return erased, nil
}

package audit

import (
	"strings"

	"github.com/logd-io/logd/internal/base/files"
	"github.com/logd-io/logd/internal/clients/erase"
)

// marks are what editors put into a file besides its text. A shell's "$(cat heads)" drops the zero bytes of UTF-16, which leaves
// ASCII behind that encoding's byte-order mark. Ctrl-Z ends the files of Windows' copy command.
var marks = strings.NewReplacer("\ufeff", " ", "\xff\xfe", " ", "\xfe\xff", " ", "\x1a", " ", "\x00", "")

func withoutMarks(text string) string { return marks.Replace(text) }

// ParseHeads parses hashes that white space or commas separate, such as the content of a file of heads. That may have none.
func ParseHeads(text string) (heads []Hash, _ error) {
	for item := range strings.FieldsSeq(strings.ReplaceAll(withoutMarks(text), ",", " ")) {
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
	return erase.ParseOffsets(files.Unquote(withoutMarks(text)))
}

// ParseErased is ParseRanges for each line of a text, such as the content of a file of approved erasures. That may have none.
func ParseErased(text string) (erased []Range, _ error) {
	isLineEnd := func(r rune) bool { return r == '\n' || r == '\r' }
	for line := range strings.FieldsFuncSeq(withoutMarks(text), isLineEnd) {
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

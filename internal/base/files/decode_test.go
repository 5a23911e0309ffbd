package files_test

import (
	"io"
	"strings"
	"testing"
	"testing/iotest"

	"github.com/stretchr/testify/require"
	"golang.org/x/text/encoding/unicode"

	"github.com/logd-io/logd/internal/base/files"
)

// decodings returns the results of each way to decode content.
func decodings(content string) (texts []string, errs []error) {
	add := func(text []byte, err error) {
		texts = append(texts, string(text))
		errs = append(errs, err)
	}
	add(files.UTF8([]byte(content)))
	add(io.ReadAll(files.Decode(strings.NewReader(content))))
	add(io.ReadAll(files.Decode(iotest.OneByteReader(strings.NewReader(content)))))
	return texts, errs
}

func requireDecodes(t *testing.T, content, want string) {
	t.Helper()
	texts, errs := decodings(content)
	require.Equal(t, make([]error, 3), errs)
	require.Equal(t, []string{want, want, want}, texts)
	require.Equal(t, content != want, files.HasMark([]byte(content)))
}

func TestMarkedTextDecodesLikeCleanText(t *testing.T) {
	for _, text := range []string{"", "a", "\ufffd", strings.Repeat("zoë 上😀\ufffd\ufffd\ufeff\x00\r\n", 1000)} {
		requireDecodes(t, text, text)
		requireDecodes(t, files.Mark+text, text)
		for _, order := range []unicode.Endianness{unicode.LittleEndian, unicode.BigEndian} {
			wide, err := unicode.UTF16(order, unicode.IgnoreBOM).NewEncoder().String(files.Mark + text)
			require.NoError(t, err)
			requireDecodes(t, wide, text)
		}
	}
}

func TestBytesWithoutAMarkPassUnchanged(t *testing.T) {
	for _, content := range []string{"\xff", "\xef\xbb", "caf\xe9\n", "a\x00\n\x00", "\x00\xff\xfe\ufffd\xd8"} {
		requireDecodes(t, content, content)
	}
}

func TestACommentMayHaveAnyEncoding(t *testing.T) {
	const content = "# Zo\xeb\na = 1 // Zo\xeb\n"
	text, err := files.Text([]byte(content))
	require.NoError(t, err)
	require.Equal(t, content, string(text))

	_, err = files.Text([]byte(content + "spiffe://zo\xeb\n"))
	require.ErrorContains(t, err, "line 3 has invalid UTF-8")
}

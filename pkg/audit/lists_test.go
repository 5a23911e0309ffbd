package audit

import (
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"golang.org/x/text/encoding/unicode"
)

// savedForms returns lines as editors save them.
func savedForms(t *testing.T, lines ...string) []string {
	windows := strings.Join(lines, "\r\n") + "\r\n"
	forms := []string{
		strings.Join(lines, "\n"), strings.Join(lines, "\r"), "\ufeff" + windows, "\ufeff\r\n" + windows + "\x1a",
		"\ufeff" + strings.Join(lines, " \n\ufeff"), `"` + strings.Join(lines, "\"\n\"") + `"`,
	}
	for _, order := range []unicode.Endianness{unicode.LittleEndian, unicode.BigEndian} {
		wide, err := unicode.UTF16(order, unicode.UseBOM).NewEncoder().String(windows)
		require.NoError(t, err)
		forms = append(forms, wide)
	}
	return forms
}

func TestListsParseAsEditorsSaveThem(t *testing.T) {
	random := rand.NewChaCha8([32]byte{1})
	want := make([]Hash, 2)
	for range 20 {
		_, _ = random.Read(want[0][:])
		_, _ = random.Read(want[1][:])
		for _, text := range savedForms(t, want[0].String(), want[1].String()) {
			heads, err := ParseHeads(text)
			require.NoError(t, err)
			require.Equal(t, want, heads)
		}
	}
	for _, text := range savedForms(t, want[0].String()) {
		head, err := ParseHash(text)
		require.NoError(t, err)
		require.Equal(t, want[0], head)
	}
	for _, text := range savedForms(t, "1,3-4", "7") {
		erased, err := ParseErased(text)
		require.NoError(t, err)
		require.Equal(t, []Range{between(1, 2), between(3, 5), between(7, 8)}, erased)
	}
	_, err := ParseErased("1\ufeff2")
	require.Error(t, err, "two files without a line end between them do not name offset 12")
}

func TestListsInAnotherEncodingAreRefused(t *testing.T) {
	// The first is UTF-16 as a shell passes it on.
	for _, text := range []string{"\xff\xfe12\r\n", "1\x002\x00", "1\xa02"} {
		_, err := ParseErased(text)
		require.ErrorContains(t, err, "as UTF-8", "%q", text)
		_, err = ParseHeads(text)
		require.ErrorContains(t, err, "as UTF-8", "%q", text)
	}
}

func FuzzLists(f *testing.F) {
	f.Add("\ufeff" + goldenHash + "\r\n")
	f.Add("\xff\xfe1,3-4\r\n")
	f.Fuzz(func(t *testing.T, text string) {
		heads, _ := ParseHeads(text)
		decoded, _ := listText(text)
		for _, head := range heads {
			require.Contains(t, strings.ToLower(decoded), head.String())
		}
		erased, _ := ParseErased(text)
		for _, r := range erased {
			require.Less(t, r.First, r.Next)
		}
	})
}

package s3

import (
	"fmt"
	"math/rand/v2"
	"net/http"
	"net/url"
	"strings"
	"testing"
	"time"
	"unicode/utf8"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/replica/store/bucket"
)

func TestParseExpiry(t *testing.T) {
	const date = `expiry-date="Sun, 31 Jan 2100 00:00:00 GMT"`
	at := time.Date(2100, 1, 31, 0, 0, 0, 0, time.UTC)
	for header, want := range map[string]bucket.Expiry{
		"":                                {},
		"NotImplemented":                  {},
		date:                              {Rule: "unnamed", At: at},
		date + `, rule-id="old%20logs"`:   {Rule: "old logs", At: at},
		`rule-id="100%",` + date:          {Rule: "100%", At: at},
		`expiry-date="soon", rule-id="r"`: {Rule: "r"},
	} {
		require.Equal(t, want, parseExpiry(header), header)
	}
}

func TestParseExpiryReadsAnyRuleAndDate(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	for range 500 {
		rule := make([]rune, 1+random.IntN(255))
		for i := range rule {
			rule[i] = random.Int32N(300)
		}
		want := bucket.Expiry{Rule: string(rule), At: time.Unix(random.Int64N(1<<33), 0).UTC()}
		header := fmt.Sprintf(`expiry-date="%s", rule-id="%s"`, want.At.Format(http.TimeFormat), url.PathEscape(want.Rule))
		require.Equal(t, want, parseExpiry(header))
	}
}

func FuzzParseExpiry(f *testing.F) {
	f.Add(`expiry-date="Sun, 31 Jan 2100 00:00:00 GMT", rule-id="a%20b"`)
	f.Fuzz(func(t *testing.T, header string) {
		expiry := parseExpiry(header)
		require.Equal(t, strings.Contains(header, "expiry-date=") || strings.Contains(header, "rule-id="), expiry.IsSet())
		require.LessOrEqual(t, utf8.RuneCountInString(expiry.Rule), 255)
	})
}

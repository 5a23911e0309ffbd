package standalone

import (
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/replica/store/bucket/s3/s3test"
	"github.com/logd-io/logd/internal/testutil"
)

func TestLostVolumeIsNotReadyAndTellsProducersWhy(t *testing.T) {
	t.Parallel()
	store, err := s3test.Start()
	require.NoError(t, err)
	t.Cleanup(store.Close)
	f := newFixture(t, fmt.Sprintf(`
produce { hold_timeout = "1s" }
bucket {
  url              = "s3://logd/p"
  endpoint         = %q
  credentials_file = %q
}`, store.Endpoint, store.CredentialsFile))
	produce := func(s *Server, want ...string) {
		testutil.Eventually(t, timeout, func() error {
			resp, err := testutil.OneShot().Post("http://"+s.Addr()+records, "text/plain", strings.NewReader("hello"))
			require.NoError(t, err)
			defer resp.Body.Close()
			body, err := io.ReadAll(resp.Body)
			for _, text := range want {
				if !strings.Contains(string(body), text) {
					return fmt.Errorf("%s lacks %s", body, text)
				}
			}
			return err
		})
	}
	produce(f.start().Server, `"offset"`)
	f.stop()

	f.data = t.TempDir()
	s, err := f.open()
	require.NoError(t, err)
	stop := testutil.Start(t.Context(), s.Run)
	defer func() { require.NoError(t, errors.Join(stop(), s.Close())) }()
	const advice = "logd restore -take-over -from s3://logd/p"
	produce(s, "NOT_SENT", advice)
	page := testutil.Get(t.Context(), t, "http://"+s.AdminAddr()+"/readyz")
	require.Equal(t, http.StatusServiceUnavailable, page.Code)
	require.Contains(t, page.Body, advice)
}

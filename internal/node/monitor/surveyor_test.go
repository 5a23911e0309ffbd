package monitor

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/replica"
	"github.com/logd-io/logd/internal/testutil"
)

func TestASurveyReadsOnlyForWhatHasChanged(t *testing.T) {
	testutil.Bubble(t, func(t *testing.T) {
		e := fakeCatalog{isPacked: true}
		const topics = 2 * maxExactAges
		for i := range topics {
			e.add(fmt.Sprint("t", i), "c", false, 700)
		}
		late := e.add("z", "late", false, 600)
		s := e.surveyor()
		first := s.survey()
		require.Equal(t, 400*time.Second, first.total.Age, "the index finds it, and the record has its age")
		require.LessOrEqual(t, e.lags, maxExactAges+maxNamed)

		e.changed = []string{}
		s.survey()
		s.survey()
		require.Equal(t, topics+1, e.lags, "each age becomes exact, and is read once")

		e.reads = 0
		e.changed = []string{"z"}
		time.Sleep(time.Minute)
		want := time.Since(e.timeOf(600))
		require.Equal(t, want, s.survey().total.Age)
		require.Equal(t, 1, e.reads, "the cursor has not moved")
		require.Equal(t, 400*time.Second, first.named[0].Age, "a published survey is immutable")

		late.Next = 900
		require.Equal(t, "t0", s.survey().oldest[0].Topic)
		e.all = e.all[:topics]
		require.Equal(t, topics, s.survey().cursors)
	})
}

func TestAStuckSurveyShowsItsAgeAndDelaysNoScrape(t *testing.T) {
	testutil.Bubble(t, func(t *testing.T) {
		e := fakeCatalog{disk: make(chan struct{})}
		c := e.add("a", "c", false, 990)
		s := e.surveyor()
		s.View = func() replica.View { return replica.View{Ready: true} }
		go func() { _ = s.Run(t.Context()) }()
		scrape := func(wantWait, wantAge time.Duration) *survey {
			t.Helper()
			began := time.Now()
			v, age := s.latest()
			require.InDelta(t, wantWait, time.Since(began), float64(10*time.Millisecond))
			require.InDelta(t, wantAge, age, float64(5*time.Second))
			return v
		}
		require.Nil(t, scrape(staleSurveyWait, 0))
		time.Sleep(time.Hour)
		require.Nil(t, scrape(0, time.Hour))
		e.disk <- struct{}{}
		time.Sleep(time.Second)
		require.NotNil(t, scrape(0, time.Hour), "an expensive survey serves several scrapes")

		time.Sleep(maxSurveyAge)
		go func() { e.disk <- struct{}{} }()
		v := scrape(0, 0)
		time.Sleep(time.Second)
		require.Same(t, v, scrape(surveyWait, 0))
		e.disk <- struct{}{}
		time.Sleep(maxSurveyAge)
		v = scrape(0, maxSurveyAge) // the last survey was slow
		time.Sleep(time.Hour)
		require.Same(t, v, scrape(0, time.Hour+maxSurveyAge))
		_, err := s.ForPage(t.Context())
		require.ErrorContains(t, err, "still running")

		close(e.disk)
		time.Sleep(2 * maxSurveyAge)
		synctest.Wait()
		c.Next = 995
		require.EqualValues(t, 5, scrape(0, 0).total.Records, "a quick survey is of the scrape's moment")
	})
}

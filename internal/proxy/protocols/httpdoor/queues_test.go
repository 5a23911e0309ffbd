package httpdoor_test

import (
	"github.com/stretchr/testify/require"
)

func testRateAndCron(w fixture) {
	const queue = "/v1/topics/ticks/queues/q"
	s := w.start()
	s.post("/v1/topics/ticks/records", "first").expect(200)
	s.do("PUT", queue+"?cron=0+0+31+4+*", "").expect(400, "0 0 31 4 *", "30 2 * * *")
	s.do("PUT", queue+"?cron=@daily&cron_zone=Z%FCrich", "").expect(400, "rich", "Europe/Berlin")
	s.do("PUT", queue+"?rate_limit=0.5", "").expect(400, "0.5", "like 100")
	s.do("PUT", queue+"?rate_period=minute", "").expect(400, "minute", "like 1m")
	s.get(queue).expect(404)
	s.do("PUT", queue+"?offset=1", `{"rate_limit":100,"rate_period":"1m","cron":"@every 1s","cron_zone":"Asia/Tokyo"}`).
		expect(200, `"rate_limit":100,"rate_period_ms":60000,"cron":"@every 1s","cron_zone":"Asia/Tokyo","next_tick":"2`)
	require.Regexp(w, `^[\d-]{10}T[\d:]{8}Z$`, s.post(queue+"/receive?wait=50s", "", asValue).expect(200).body)
	s.do("PATCH", queue+"?cron=", "").expect(200, `"rate_limit":100,`, `"cron":"","cron_zone":"Asia/Tokyo","unique":false,"skip_overlap":false,"rate_burst":0}`)
	s.do("PATCH", queue+"?rate_burst=-1", "").expect(400, "-1", "like 1")
	s.do("PATCH", queue, `{"skip_overlap":true,"rate_burst":3}`).expect(200, `"rate_limit":100,`, `"skip_overlap":true,"rate_burst":3}`)
}

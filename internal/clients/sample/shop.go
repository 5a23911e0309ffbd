package sample

import (
	"bytes"
	"fmt"
	"image"
	"image/png"
	"math/rand/v2"
	"time"

	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
)

var (
	customers = []struct{ name, email, city string }{
		{"Zoë Müller", "zoe@example.com", "Köln"},
		{"Amara Okafor", "amara.okafor@example.org", "Leeds"},
		{"佐藤 花子", "hanako@example.net", "京都"},
		{"Liam O'Brien", "liam@example.com", "Cork"},
		{"João Araújo", "joao@example.org", "Porto"},
		{"Priya Nair", "priya+shop@example.com", "Kochi"},
		{"Łucja Wójcik", "lucja@example.net", "Łódź"},
		{"Sam Carter", "sam.carter@example.com", "Denver"},
	}
	products = []string{"tea-sencha", "tea-assam", "tea-rooibos", "tea-oolong", "mug-stoneware", "pot-cast-iron", "kettle-steel", "gift-box"}
	stages   = []string{"order.placed", "order.paid", "order.packed", "order.shipped", "order.delivered"}
	bounces  = []string{
		"550 5.1.1 <%s>: Recipient address rejected: User unknown in virtual mailbox table",
		"552 5.2.2 <%s>: Mailbox full",
		"554 5.7.1 <%s>: Message rejected as spam, see https://postmaster.example.net/policy",
	}
)

const stackTrace = `ERROR checkout: request failed
java.net.SocketTimeoutException: Read timed out: pay.example.com:443
	at com.example.shop.payment.Gateway.charge(Gateway.java:118)
	at com.example.shop.checkout.CheckoutService.pay(CheckoutService.java:64)
	at com.example.shop.web.CheckoutController.submit(CheckoutController.java:41)
	... 23 more`

// shop invents records. Its methods take the offset that the record will have.
type shop struct {
	*rand.Rand
	now    time.Time // the time of the next record
	orders [20]struct {
		id, details string
		stage       int
	}
}

func newShop(seed uint64) *shop { return &shop{Rand: rand.New(rand.NewPCG(seed, 0))} }

func pick[T any](s *shop, from ...T) T { return from[s.IntN(len(from))] }

func header(key, value string) *logv1.Header { return &logv1.Header{Key: key, Value: []byte(value)} }

func jsonf(key, format string, args ...any) *logv1.Record {
	return &logv1.Record{Key: []byte(key), Value: fmt.Appendf(nil, format, args...), Headers: []*logv1.Header{header("content-type", "application/json")}}
}

func (s *shop) uuid() string {
	return fmt.Sprintf("%08x-%04x-4%03x-a%03x-%012x", s.Uint32(), s.IntN(1<<16), s.IntN(1<<12), s.IntN(1<<12), s.Uint64N(1<<48))
}

// order moves one of the open orders to its next stage, so the events of different keys interleave.
func (s *shop) order(offset uint64) *logv1.Record {
	o := &s.orders[s.IntN(len(s.orders))]
	if o.stage == 0 {
		c := pick(s, customers...)
		quantity := 1 + s.IntN(3)
		o.id = s.uuid()
		o.details = fmt.Sprintf(`"number":%d,"customer":{"name":%q,"email":%q,"city":%q},"items":[{"sku":%q,"quantity":%d}],"total_cents":%d,"currency":"EUR","gift":%t`,
			10000+offset, c.name, c.email, c.city, pick(s, products...), quantity, quantity*(490+100*s.IntN(40)), s.IntN(8) == 0)
	}
	event := stages[o.stage]
	if event == "order.paid" { // a float64 would round an odd number above 2^53
		o.details += fmt.Sprintf(`,"payment_id":%d`, 1<<53+1+2*offset)
	}
	o.stage = (o.stage + 1) % len(stages)
	r := jsonf(o.id, `{"type":%q,%s}`, event, o.details)
	r.Headers = append(r.Headers, header("event-type", event), header("trace-id", fmt.Sprintf("%016x", s.Uint64())))
	return r
}

func (s *shop) price(uint64) *logv1.Record {
	sku := pick(s, products...)
	return jsonf(sku, `{"sku":%q,"cents":%d,"currency":"EUR"}`, sku, 490+100*s.IntN(40))
}

func (s *shop) email(offset uint64) *logv1.Record {
	c := pick(s, customers...)
	return jsonf(c.email, `{"to":%q,"name":%q,"template":%q,"order":%d}`, c.email, c.name, pick(s, "confirmation", "invoice", "shipped", "review"), 10000+offset)
}

func (s *shop) webhook(offset uint64) *logv1.Record {
	host := []string{"erp.example.com", "warehouse.example.net", "crm.example.org"}[offset%3]
	return jsonf(host, `{"url":"https://%s/hooks/shop","event":%q,"order":%d}`, host, pick(s, stages...), 10000+offset)
}

func (s *shop) audit(uint64) *logv1.Record {
	return jsonf("", `{"actor":"%s@shop.example.com","action":%q,"ip":"192.0.2.%d"}`,
		pick(s, "maria", "tom", "support"), pick(s, "login", "price.change", "order.refund", "customer.export"), 1+s.IntN(250))
}

func (s *shop) logLine(offset uint64) *logv1.Record {
	text := fmt.Sprintf("INFO  http: %s/%s 200 %dms", pick(s, "GET /products", "GET /reviews", "POST /cart"), pick(s, products...), 2+s.IntN(90))
	switch {
	case offset%100 == 95:
		text = stackTrace
	case offset%17 == 0:
		text = fmt.Sprintf("WARN  db: slow query (%dms): SELECT * FROM stock WHERE quantity < 5", 500+s.IntN(900))
	}
	return &logv1.Record{Value: []byte(s.now.UTC().Format(time.RFC3339) + " " + text), Headers: []*logv1.Header{header("host", pick(s, "web-1", "web-2"))}}
}

func (s *shop) thumbnail(offset uint64) *logv1.Record {
	img := image.NewGray(image.Rect(0, 0, 32, 32))
	for i := range img.Pix {
		img.Pix[i] = byte(i/5 + s.IntN(16))
	}
	var b bytes.Buffer
	_ = png.Encode(&b, img) // the image is valid, and a buffer does not fail
	return &logv1.Record{Key: fmt.Appendf(nil, "%s-%d.png", pick(s, products...), offset), Value: b.Bytes(), Headers: []*logv1.Header{header("content-type", "image/png")}}
}

func (s *shop) report(uint64) *logv1.Record {
	var rows []byte
	for len(rows) < 990_000 {
		rows = fmt.Appendf(rows, `,{"order":%q,"city":%q,"sku":%q,"cents":%d}`, s.uuid(), pick(s, customers...).city, pick(s, products...), 490+100*s.IntN(40))
	}
	return jsonf("sales-by-order", `{"report":"Sales by order","rows":[%s]}`, rows[1:])
}

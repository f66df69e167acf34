// Package metrics shows a node and its cluster to Prometheus, and has the board, rules and scrape
// configuration that go with it. It keeps nothing: a scrape reads what package meter has counted, or
// what package health finds. docs/reference/metrics.md is made of the definitions here.
package metrics

import (
	"context"
	"net/http"
	"strings"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"
	"github.com/prometheus/client_golang/prometheus/promhttp"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/monitor/health"
	"github.com/ashlarfs/ashlar/internal/sys/meter"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// The paths, by what a scrape costs.
const (
	NodePath    = "/metrics"
	ClusterPath = "/metrics/cluster"
	ClientsPath = "/metrics/clients"
)

const (
	// scrapeTimeout is less than Prometheus waits unless it is told otherwise.
	scrapeTimeout = 9 * time.Second
	// scrapesMax is how many scrapes of a path are served at once; more are refused.
	scrapesMax = 8
)

// Config is where metrics come from, all of it.
type Config struct {
	Name, Version string
	Meter         *meter.Node
	// State tells of the node what is not counted.
	State func(context.Context) State
	// Look is health.Look on a connection.
	Look func(ctx context.Context, patience time.Duration) (*health.Report, error)
	// Leader sends a request to the leader.
	Leader func(ctx context.Context, m, reply wire.Message) error
}

// Handler serves the three paths, to whoever gets so far.
func Handler(c Config) http.Handler {
	mux := http.NewServeMux()
	serve := func(path string, from ...prometheus.Collector) {
		r := prometheus.NewRegistry()
		r.MustRegister(from...)
		mux.Handle("GET "+path, promhttp.HandlerFor(r, promhttp.HandlerOpts{MaxRequestsInFlight: scrapesMax}))
	}
	serve(NodePath, collector(c.node), collectors.NewGoCollector(), collectors.NewProcessCollector(collectors.ProcessCollectorOpts{}))
	serve(ClusterPath, collector(c.cluster))
	serve(ClientsPath, collector(c.clients))
	return mux
}

// family is a metric with all its series.
type family struct {
	name, kind, help string
	labels           []string
	desc             *prometheus.Desc
}

// catalogue is the families of one path.
type catalogue []*family

func (c *catalogue) define(kind, name, help string, labels []string) *family {
	f := &family{name, kind, help, labels, prometheus.NewDesc(name, help, labels, nil)}
	*c = append(*c, f)
	return f
}

func (c *catalogue) gauge(name, help string, labels ...string) *family {
	return c.define("gauge", name, help, labels)
}

func (c *catalogue) counter(name, help string, labels ...string) *family {
	return c.define("counter", name, help, labels)
}

func (c *catalogue) histogram(name, help string, labels ...string) *family {
	return c.define("histogram", name, help, labels)
}

// collector makes the series of a scrape.
type collector func(context.Context, *scrape) error

// Describe implements prometheus.Collector. It promises nothing: the series depend on the node's roles.
func (collector) Describe(chan<- *prometheus.Desc) {}

func (c collector) Collect(out chan<- prometheus.Metric) {
	ctx, cancel := context.WithTimeout(context.Background(), scrapeTimeout)
	defer cancel()
	s := &scrape{out: out, values: map[series]float64{}}
	if err := c(ctx, s); err != nil {
		out <- prometheus.NewInvalidMetric(prometheus.NewInvalidDesc(err), err)
	}
	for at, v := range s.values {
		kind := prometheus.GaugeValue
		if at.kind == "counter" {
			kind = prometheus.CounterValue
		}
		out <- prometheus.MustNewConstMetric(at.desc, kind, v, at.values[:len(at.labels)]...)
	}
}

type series struct {
	*family
	values [4]string // of the labels
}

// of names a series. Users choose names, Prometheus takes only UTF-8, and labels end up in people's messages.
func (f *family) of(labels []string) series {
	s := series{family: f}
	for i, l := range labels {
		s.values[i] = ashlar.Printable(l)
	}
	return s
}

// scrape gathers series.
type scrape struct {
	out    chan<- prometheus.Metric
	values map[series]float64
}

// add adds to a series: one that came twice would spoil the whole scrape.
func (s *scrape) add(f *family, v float64, labels ...string) { s.values[f.of(labels)] += v }

func (s *scrape) count(f *family, n uint64, labels ...string) { s.add(f, float64(n), labels...) }

func (s *scrape) flag(f *family, is bool, labels ...string) {
	if is {
		s.add(f, 1, labels...)
	} else {
		s.add(f, 0, labels...)
	}
}

// state adds 1 to the series of a state, which is the last label, and has the others be there.
func (s *scrape) state(f *family, all []string, is string, labels ...string) {
	for _, state := range all {
		s.add(f, 0, append(labels, state)...)
	}
	s.add(f, 1, append(labels, word(is))...)
}

// word makes the value of a label of what status says.
var word = strings.NewReplacer(" ", "_", "-", "_").Replace

// durations adds the histogram of a flow, and returns its count.
func (s *scrape) durations(f *family, flow *meter.Flow, labels ...string) meter.Count {
	c, within := flow.Histogram()
	buckets := make(map[float64]uint64, len(within))
	for i, n := range within {
		buckets[meter.Bounds[i].Seconds()] = n
	}
	at := f.of(labels)
	s.out <- prometheus.MustNewConstHistogram(f.desc, c.Requests, c.Seconds, buckets, at.values[:len(labels)]...)
	return c
}

package console

import (
	"context"
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/ashlarfs/ashlar/internal/config"
	"github.com/ashlarfs/ashlar/internal/monitor/activity"
	"github.com/ashlarfs/ashlar/internal/plumbing"
)

const (
	chartPeriods = 120
	chartSide    = 1000 // of the square that lines are drawn in, and that the browser stretches
	day          = 24 * time.Hour
)

// span is a time that charts reach back.
type span struct {
	name   string
	length time.Duration
	layout string
}

var spans = []span{
	{"10m", 10 * time.Minute, time.TimeOnly}, {"1h", time.Hour, "15:04"}, {"1d", day, "Mon 15:04"},
	{"7d", 7 * day, "Jan 2 15:04"}, {"30d", 30 * day, "Jan 2 15:04"}, {"1y", 365 * day, time.DateOnly},
}

// allCharts stands for the names of all.
var allCharts = []string{}

type charts struct {
	Spans []link
	List  []chart
	Times string    // of all periods, between bars
	Axis  [3]string // of the first, the middle and the last
	Note  string
}

type chart struct {
	Title string
	Axis  [3]string // from the top
	Lines []line
}

type line struct {
	Name         string
	Stroke, Area string // paths of SVG
	Values       string // for people, between bars
	Last, Peak   string
}

// charts are of the node that the page is about, or else of the cluster.
func (v *pageView) charts(names []string) *charts {
	s := spans[1]
	chosen := slices.IndexFunc(spans, func(s span) bool { return s.name == v.query.Get("span") })
	if chosen >= 0 {
		s = spans[chosen]
	}
	past, err := v.history(s)
	if err == nil && chosen < 0 && !reachesBack(past, spans[0].length) { // or a new cluster's lines would be dots
		s = spans[0]
		past, err = v.history(s)
	}
	out := &charts{}
	for _, o := range spans {
		out.Spans = append(out.Spans, link{Text: o.name, URL: v.with("span", o.name), Current: o == s})
	}
	if err != nil {
		out.Note = capital(err.Error()) + "."
		return out
	}
	for _, c := range past.Charts {
		if len(names) == 0 || slices.Contains(names, c.Name) {
			out.List = append(out.List, draw(c))
		}
	}
	times := make([]string, len(past.Charts[0].Lines[0].Values))
	for i := range times {
		times[i] = past.From.Add(time.Duration(i) * past.Step).Format(s.layout)
	}
	out.Times, out.Axis, out.Note = strings.Join(times, "|"), [3]string{times[0], times[len(times)/2], "now"}, without(past.Silent)
	return out
}

func (v *pageView) history(s span) (*activity.Past, error) {
	node := v.subject("")
	past, _, err := recall(v, "history "+s.name+" "+node, v.needs(min(s.length/chartPeriods, 10*time.Second)), func(ctx context.Context) (*activity.Past, error) {
		return activity.History(ctx, plumbing.Wire(v.conf.Conn), v.peers(node), s.length, chartPeriods), nil
	})
	return past, err
}

// reachesBack tells whether anything is known of the time before the last d.
func reachesBack(past *activity.Past, d time.Duration) bool {
	values := past.Charts[0].Lines[0].Values
	return !math.IsNaN(peak(values[:max(0, len(values)-int(d/past.Step))]))
}

func draw(c activity.Chart) chart {
	most := 0.0
	for _, l := range c.Lines {
		if p := peak(l.Values); p > most {
			most = p
		}
	}
	top := ceiling(most, c.Unit)
	out := chart{Title: c.Title, Axis: [3]string{quantity(top, c.Unit), quantity(top/2, c.Unit), "0"}}
	for _, l := range c.Lines {
		words := make([]string, len(l.Values))
		for i, y := range l.Values {
			words[i] = quantity(y, c.Unit)
		}
		last := len(words) - 1
		if last > 0 && math.IsNaN(l.Values[last]) { // that period has only begun
			last--
		}
		o := line{Name: l.Name, Values: strings.Join(words, "|"), Last: words[last], Peak: quantity(peak(l.Values), c.Unit)}
		o.Stroke, o.Area = paths(l.Values, top)
		out.Lines = append(out.Lines, o)
	}
	return out
}

// peak is NaN if all values are.
func peak(values []float64) float64 {
	most := math.NaN()
	for _, y := range values {
		if y > most || math.IsNaN(most) {
			most = y
		}
	}
	return most
}

// paths draws a line and what is under it, with gaps where nothing is known.
func paths(values []float64, top float64) (stroke, area string) {
	x := func(i int) int { return i * chartSide / max(len(values)-1, 1) }
	for i := 0; i < len(values); i++ {
		first := i
		var points []byte
		for ; i < len(values) && !math.IsNaN(values[i]); i++ {
			points = fmt.Appendf(points, " %d,%d", x(i), chartSide-int(chartSide*values[i]/top))
		}
		if i > first {
			stroke += fmt.Sprintf("M%sh0", points) // a single point shows, too
			area += fmt.Sprintf("M%sV%dH%dZ", points, chartSide, x(first))
		}
	}
	return stroke, area
}

// ceiling returns a round value that is not below y, and whose half is round.
func ceiling(y float64, u activity.Unit) float64 {
	unit := 1.0
	switch u {
	case activity.Bytes, activity.BytesPerSecond:
		y = max(y, 1024)
		unit = math.Exp2(10 * math.Floor(math.Log2(y)/10))
	case activity.Seconds:
		y = max(y, 1e-4)
	case activity.Cores:
		y = max(y, 0.1)
	default:
		y = max(y, 1)
	}
	unit *= math.Pow(10, math.Floor(math.Log10(y/unit)))
	for _, n := range []float64{1, 2, 3, 4, 6, 8} {
		if n*unit >= y {
			return n * unit
		}
	}
	return 10 * unit
}

// quantity writes a value for people.
func quantity(y float64, u activity.Unit) string {
	switch {
	case math.IsNaN(y), u == activity.Seconds && y == 0:
		return "-"
	case u == activity.Bytes:
		return config.FormatSize(uint64(y))
	case u == activity.BytesPerSecond:
		return config.FormatSize(uint64(y)) + "/s"
	case u == activity.PerSecond:
		return rounded(y) + "/s"
	case u == activity.Seconds && y < 1:
		return rounded(y*1e3) + " ms"
	case u == activity.Seconds:
		return rounded(y) + " s"
	}
	return rounded(y)
}

func rounded(y float64) string {
	scale := 1.0
	if y < 1 {
		scale = 100
	} else if y < 10 {
		scale = 10
	}
	return strconv.FormatFloat(math.Round(y*scale)/scale, 'f', -1, 64)
}

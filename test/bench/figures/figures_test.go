package figures

import (
	"strings"
	"testing"
)

func TestWhatIsBetterIsToldByTheUnit(t *testing.T) {
	var r Results
	for _, v := range []float64{100, 300, 200} {
		r.Add("us", []Figure{{"rate", "ops/s", v}, {"time", "s", v}})
	}
	r.Add("them", []Figure{{"rate", "ops/s", 100}, {"time", "s", 100}})
	pair := Pair{"us", "them"}
	if got := r.Missed([]Bar{{"rate", pair, 2}, {"time", pair, 0.5}, {"none", pair, 9}}); len(got) > 0 {
		t.Errorf("missed: %v", got)
	}
	got := r.Missed([]Bar{{"rate", pair, 2.2}, {"time", pair, 2}})
	if len(got) != 2 || !strings.HasPrefix(got[0], "time: us is 0.50 times them") {
		t.Errorf("missed: %v", got)
	}
	var b strings.Builder
	r.Print(&b, []string{"us", "them"}, []Pair{pair})
	if want := "| rate | ops/s | 200 (100..300) | 100 (100..100) | **2.00** |\n"; !strings.Contains(b.String(), want) {
		t.Errorf("no %q in\n%s", want, b.String())
	}
}

func TestTheWorstValueIsHeldToALimit(t *testing.T) {
	var r Results
	for _, v := range []float64{1, 3, 1} {
		r.Add("us", []Figure{{"time", "s", v}})
	}
	if got := r.Exceeded([]Limit{{"time", "us", 3}, {"time", "them", 1}, {"none", "us", 0}}); len(got) > 0 {
		t.Errorf("exceeded: %v", got)
	}
	if got := r.Exceeded([]Limit{{"time", "us", 2.5}}); len(got) != 1 {
		t.Errorf("exceeded: %v", got)
	}
}

func TestAMissedTargetFailsOnlyOnRequest(t *testing.T) {
	var out strings.Builder
	if err := Verdict(&out, []string{"slow"}, false); err != nil || !strings.Contains(out.String(), "slow") {
		t.Errorf("without -bars: printed %q and returned %v", out.String(), err)
	}
	if err := Verdict(&out, []string{"slow"}, true); err == nil {
		t.Error("with -bars: no error")
	}
}

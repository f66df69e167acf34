package sim

import (
	"bytes"
	"slices"
	"strings"
	"testing"
)

func TestASchedulesTextIsReadAsItWasWritten(t *testing.T) {
	for seed := range uint64(200) {
		conf, err := Shape(seed, Force{})
		if err != nil {
			t.Fatal(err)
		}
		want := draw(conf)
		var b bytes.Buffer
		if err := want.Write(&b); err != nil {
			t.Fatal(err)
		}
		got, err := ReadSchedule(&b)
		if err != nil || !slices.Equal(got, want) {
			t.Fatalf("seed %d: %v\n%v\n%v", seed, err, got, want)
		}
	}
}

func TestABadScheduleIsRefusedByLine(t *testing.T) {
	for text, want := range map[string]string{
		"1s kill n1 1s\n1s fly n1 1s": `line 2: no fault "fly"`,
		"1s kill 1s":                  "takes 1 words",
		"x kill n1 1s":                "invalid duration",
		"1s disk n1 one full 1s":      `disk "one"`,
		"1s disk n1 1 dance 1s":       `does not do "dance"`,
		"1s zero n1 1 asleep 1s":      `is not "asleep"`,
		"1s":                          "want a time",
	} {
		if _, err := ReadSchedule(strings.NewReader(text)); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: %v", text, err)
		}
	}
}

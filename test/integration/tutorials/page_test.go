//go:build integration

package tutorials

import (
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"
)

const pageDir = "../../../docs/tutorials"

var (
	blockRE  = regexp.MustCompile("(?ms)^(?:<!-- ([^\n]*) -->\n)?```(\\w*)\n(.*?)^```$")
	headerRE = regexp.MustCompile(`^# on (.+?)(, with systemd|, without systemd)?\n`)
	nameRE   = regexp.MustCompile(`, | and `)
)

// step is one block of commands on a page.
type step struct {
	place    string // the page and line, for messages
	machines []string
	commands string
	status   int      // the expected exit status
	output   []string // lines that the commands must print
}

// readSteps returns the steps of a page for machines without systemd.
func readSteps(t *testing.T, page string) (steps []step) {
	t.Helper()
	b, err := os.ReadFile(filepath.Join(pageDir, page))
	if err != nil {
		t.Fatal(err)
	}
	text := string(b)
	for _, at := range blockRE.FindAllStringIndex(text, -1) {
		m := blockRE.FindStringSubmatch(text[at[0]:at[1]])
		note, kind, body := m[1], m[2], m[3]
		place := page + ":" + strconv.Itoa(1+strings.Count(text[:at[0]], "\n"))
		switch {
		case kind == "text" && note != "varies" && len(steps) > 0:
			steps[len(steps)-1].output = lines(body)
		case kind == "sh":
			header := headerRE.FindStringSubmatch(body)
			if header == nil {
				t.Fatalf("%s: the first line of the block must name a machine, such as \"# on n1\"", place)
			}
			s := step{place: place, machines: nameRE.Split(header[1], -1), commands: body}
			if number, ok := strings.CutPrefix(note, "exit status "); ok {
				if s.status, err = strconv.Atoi(number); err != nil {
					t.Fatalf("%s: %v", place, err)
				}
			}
			if header[2] != ", with systemd" {
				steps = append(steps, s)
			}
		}
	}
	if len(steps) == 0 {
		t.Fatalf("%s has no commands", page)
	}
	return steps
}

// lines splits text into its non-empty lines, with single spaces between words.
func lines(text string) (all []string) {
	for line := range strings.Lines(text) {
		if words := strings.Fields(line); len(words) > 0 {
			all = append(all, strings.Join(words, " "))
		}
	}
	return all
}

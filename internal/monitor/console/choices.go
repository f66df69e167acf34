package console

import (
	"context"
	"fmt"
	"slices"
	"strings"
)

// Choice is a value that a form offers for a field.
type Choice struct {
	Value string
	Note  string // helps to recognize the value; may be empty
}

// Offer has the known values of a field.
type Offer struct {
	Choices []Choice
	Open    bool // other values are valid too
}

// option is a Choice as a form shows it.
type option struct {
	Choice
	Chosen bool
}

// Text returns the label of the option.
func (o option) Text() string {
	if o.Note == "" {
		return o.Value
	}
	return o.Value + " (" + o.Note + ")"
}

// offerChoices gives each input of a form its known values. If the cluster does not respond in time,
// an input remains a text field.
func (v *pageView) offerChoices(f *form) {
	call := Call{Name: f.Name, Args: f.call.Args[:min(len(f.call.Args), 1)]} // later values may depend on the first
	var offers map[string]Offer
	if v.hasLeader() {
		call.Status, call.Gateways = v.known.Status, v.known.Gateways
		offers, _, _ = recall(v, fmt.Sprintf("choices %s %q", call.Name, call.Args), v.needs(seldom), func(ctx context.Context) (map[string]Offer, error) {
			return v.conf.Commands.Offers(ctx, call), nil
		})
	}
	for i := range f.Inputs {
		in := &f.Inputs[i]
		offer := offers[in.Name]
		offer.Open = offer.Open || in.Suggests
		for _, word := range in.Choices {
			offer.Choices = append(slices.Clip(offer.Choices), Choice{Value: word})
		}
		in.offer(offer)
	}
}

// offer sets the options of an input, and marks those that are filled in.
func (in *input) offer(o Offer) {
	if len(o.Choices) == 0 {
		return
	}
	given := strings.FieldsFunc(in.Value, func(r rune) bool { return r == '\n' })
	for _, c := range o.Choices {
		c.Value = quoted(c.Value)
		i := slices.Index(given, c.Value)
		if i >= 0 {
			given = slices.Delete(given, i, i+1)
		}
		in.Options = append(in.Options, option{c, i >= 0})
	}
	if in.Open = o.Open; in.Open {
		in.Others = strings.Join(given, "\n")
		return
	}
	for _, value := range given { // a link may spell a value differently, or name an object that is gone
		in.Options = append(in.Options, option{Choice{Value: value}, true})
	}
}

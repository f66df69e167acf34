package console

import (
	"errors"
	"maps"
	"net/http"
	"strings"
)

// result is the job of a single command as it is shown.
type result struct {
	section
	Tone        tone
	Back        string
	Explanation []phrase // of the failure, or of the effect to confirm
	Confirm     *link    // set if the command awaits a confirmation
}

// questionOf returns the failure of a command that only lacks the user's consent, or nil.
func questionOf(err error) *Failure {
	if f, ok := errors.AsType[*Failure](err); ok && f.Confirm != nil {
		return f
	}
	return nil
}

// question returns the failure of a single command that awaits a confirmation, or nil.
func (j *job) question() *Failure {
	if !j.over() || j.task != nil {
		return nil
	}
	return questionOf(j.err)
}

// job returns the visitor's job that the address names, or refuses the request and returns nil.
func (v *pageView) job() *job {
	j := v.jobs.find(v.r.PathValue("id"), v.token(v.r))
	if j == nil {
		v.refuse(http.StatusNotFound, "This result has expired, or the command ran on another node. The Events page lists all changes.")
	}
	return j
}

func (v *pageView) showResult() {
	j := v.job()
	if j == nil {
		return
	}
	maySee := v.who.Role.Includes(j.rights.Role) && (!j.sawFiles || v.seesFiles())
	if j.task != nil && maySee {
		v.showTaskResult(j)
		return
	}
	r, over := &result{section: section{ID: "result", Title: "Running"}, Tone: "busy", Back: j.back}, j.over()
	switch {
	case over && j.err != nil:
		r.Title, r.Tone = "Failed", "bad"
	case over:
		r.Title, r.Tone = "Done", "good"
	}
	switch {
	case !maySee:
		r.Parts = []part{{Empty: "Your role has changed, and no longer allows you to see the details."}}
	case !over:
		r.Command, r.Parts = j.text, []part{{Empty: "The command continues if you leave this page."}}
	default:
		r.Command = j.text
		v.fill(&r.section, &panel{title: "Result"}, &j.out)
		v.explainFailure(r, j)
	}
	v.show(http.StatusOK, "result", frame{Title: j.title, Under: pageAt(j.back), Detail: true, Live: !over, Reload: !over, Body: r})
}

// explainFailure adds the error of a finished job to its result. A request for consent becomes a question.
func (v *pageView) explainFailure(r *result, j *job) {
	q := j.question()
	if q == nil {
		if j.err != nil {
			r.Explanation = explained(j.err.Error(), j.rights.fields())
		}
		return
	}
	r.Title, r.Tone = "Needs your confirmation", "warn"
	if !j.askedAgain.IsZero() {
		r.Note = "The effect has changed since you were asked."
	}
	r.Explanation = explained(strings.TrimSpace(strings.ReplaceAll(q.Text, "\n  ", "\n• ")+"\n"+q.Confirm.Advice), j.rights.fields())
	r.Confirm = &link{Text: "Confirm " + j.title, URL: "/result/" + j.id}
	if text, err := v.commandLine(v.confirmed(j)); err == nil {
		r.Command = text
	}
}

// confirmed returns the call of a job that has a question, with the user's consent.
func (v *pageView) confirmed(j *job) Call {
	call := j.call
	call.Asks, call.By = false, v.actor(v.who, v.r)
	call.Flags = maps.Clone(call.Flags)
	for _, name := range j.question().Confirm.Flags {
		call.Flags[name] = []string{"true"}
	}
	return call
}

// submitConfirmation runs exactly the call that has asked, so the consent cannot apply to other values.
func (v *pageView) submitConfirmation() {
	asked := v.job()
	if asked == nil {
		return
	}
	if asked.question() == nil {
		v.refuse(http.StatusConflict, "This command has not asked for a confirmation.")
		return
	}
	j, err := v.once(asked.id, func() (*job, error) { return v.start(asked.rights, v.confirmed(asked), asked.back, asked) })
	if err != nil {
		v.refuse(http.StatusUnprocessableEntity, err.Error())
		return
	}
	http.Redirect(v.w, v.r, "/result/"+j.id, http.StatusSeeOther)
}

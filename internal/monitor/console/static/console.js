// Every page is whole without this script. It keeps a page up to date, filters and shows the
// command while one types, and reads charts under the pointer.

const pollEvery = 600; // ms after an answer
const bannerEvery = 2000; // the same, for a page that updates only its banner
const patience = 8000; // ms for one

const $ = selector => document.querySelector(selector);

// ask fetches a page. If the login has ended, it opens the sign-in page, unless stay is set.
async function ask(url, options, stay) {
  const response = await fetch(url, { ...options, signal: AbortSignal.timeout(patience) });
  if (response.redirected && !stay) location.assign(response.url);
  if (response.status >= 500) throw new Error(response.statusText);
  if (response.redirected || response.status === 304) return {};
  return { page: new DOMParser().parseFromString(await response.text(), 'text/html'), tag: response.headers.get('ETag') };
}

// morph makes a node like another and leaves alone what is the same, so that focus, selection
// and the place of a screen reader stay.
function morph(old, fresh) {
  if (old.nodeName !== fresh.nodeName) return old.replaceWith(fresh);
  if (old.nodeName === 'INPUT' || old.isEqualNode(fresh)) return;
  if (old.nodeType !== Node.ELEMENT_NODE) {
    old.nodeValue = fresh.nodeValue;
    return;
  }
  for (const name of old.getAttributeNames()) {
    if (!fresh.hasAttribute(name) && name !== 'open') old.removeAttribute(name);
  }
  for (const { name, value } of fresh.attributes) {
    if (old.getAttribute(name) !== value) old.setAttribute(name, value);
  }
  const had = [...old.childNodes], has = [...fresh.childNodes];
  has.forEach((node, i) => had[i] ? morph(had[i], node) : old.append(node));
  had.slice(has.length).forEach(node => node.remove());
}

let shown = '', heard = new Date();

const live = 'live' in document.body.dataset;

// update refreshes the whole page, or only the cluster's health.
async function update(whole) {
  const url = location.href, source = whole ? url : `/banner?${new URLSearchParams({ title: $('h1').textContent })}`;
  try {
    const { page, tag } = await ask(source, { headers: { 'Ashlar-Live': '1', 'If-None-Match': shown } }, !whole);
    if (page && url === location.href) {
      for (const part of ['title', '#health', whole ? '#main' : '#banner']) morph($(part), page.querySelector(part));
      shown = tag;
    }
    heard = new Date();
    $('#lost').hidden = true;
  } catch {
    if ($('#lost').hidden) $('#lost time').textContent = heard.toLocaleTimeString();
    $('#lost').hidden = false;
  }
}

// poll goes on slowly in a tab that is not seen: its title tells the health.
async function poll() {
  if (!$('#pause input')?.checked && (!document.hidden || new Date() - heard > 30000)) await update(live);
  setTimeout(poll, live ? pollEvery : bannerEvery);
}

if (live) $('#pause').hidden = false;
setTimeout(poll, live ? pollEvery : bannerEvery);

// whileTyping calls f when somebody pauses in a form.
function whileTyping(form, f) {
  let timer;
  form?.addEventListener('input', () => {
    clearTimeout(timer);
    timer = setTimeout(f, 150, form);
  });
}

whileTyping($('[role=search]'), form => {
  const url = new URL(location);
  url.searchParams.set('q', form.q.value);
  history.replaceState(null, '', url);
  update(true);
});

let previews = 0;
$('[name=preview]')?.remove();
whileTyping($('#command'), async form => {
  const body = new URLSearchParams([...new FormData(form)].map(([key, value]) => [key, value.name ?? value])), mine = ++previews;
  body.delete('secret');
  body.set('preview', 'script');
  const { page } = await ask(form.action, { method: 'POST', body });
  if (!page || mine !== previews) return;
  $('#text').textContent = page.querySelector('.error, #text, .empty').textContent;
  if (page.querySelector('#now')) morph($('#now'), page.querySelector('#now'));
});

// The tabs of a task are separate pages. The answers move along, except for secrets and files.
const carried = JSON.parse(sessionStorage.getItem('answers')) ?? {};
sessionStorage.removeItem('answers');
const answers = () => document.querySelectorAll('#task :is(input, select):not([type=hidden], [type=password], [type=file])');
for (const field of answers()) {
  const value = carried[field.name];
  if (value === undefined || field.options && ![...field.options].some(option => option.value === value)) continue;
  field[field.type === 'checkbox' ? 'checked' : 'value'] = value;
  field.closest('details')?.toggleAttribute('open', true);
}
$('#task')?.addEventListener('input', ({ target }) => {
  if ([...answers()].includes(target)) carried[target.name] = target.type === 'checkbox' ? target.checked : target.value;
});
$('.task > .choice')?.addEventListener('click', ({ target }) => {
  if (target.matches('a')) sessionStorage.setItem('answers', JSON.stringify(carried));
});

addEventListener('click', async ({ target }) => {
  if (!target.matches('.copy')) return;
  const text = target.parentNode.querySelector('pre');
  getSelection().selectAllChildren(text);
  target.textContent = await navigator.clipboard.writeText(text.textContent).then(() => 'Copied', () => 'Selected');
});

const reading = document.body.appendChild(Object.assign(document.createElement('div'), { id: 'reading', hidden: true }));

function read(event) {
  const plot = event.target.closest?.('.chart svg');
  reading.hidden = !plot;
  if (!plot) return;
  const box = plot.getBoundingClientRect(), times = $('#charts').dataset.times.split('|');
  const part = Math.min(Math.max((event.clientX - box.left) / box.width, 0), 1), i = Math.round(part * (times.length - 1));
  const lines = [...plot.parentNode.querySelectorAll('li')].map(({ dataset }) => `${dataset.name} ${dataset.values.split('|')[i]}`);
  reading.dataset.text = [times[i], ...lines].join('\n');
  reading.classList.toggle('left', part > 0.5);
  Object.assign(reading.style, { left: `${event.pageX}px`, top: `${box.top + scrollY}px`, height: `${box.height}px` });
}

addEventListener('pointermove', read);
addEventListener('pointerdown', read);

$('.side nav').scrollLeft = ($('.side [aria-current]')?.offsetLeft ?? 0) - innerWidth / 3;

// Creates a backup key in the format of age-keygen. Only the public key is sent to the cluster.

// bech32 encodes 32 bytes as in BIP 173.
function bech32(prefix, bytes) {
  const bits = [...bytes].map(byte => byte.toString(2).padStart(8, '0')).join('');
  const words = bits.match(/.{1,5}/g).map(word => parseInt(word.padEnd(5, '0'), 2));
  const codes = [...prefix].map(letter => letter.charCodeAt(0));
  let sum = 1;
  for (const word of [...codes.map(c => c >> 5), 0, ...codes.map(c => c & 31), ...words, 0, 0, 0, 0, 0, 0]) {
    const top = sum >> 25;
    sum = (sum & 0x1ffffff) << 5 ^ word;
    [0x3b6a57b2, 0x26508e6d, 0x1ea119fa, 0x3d4233dd, 0x2a1462b3].forEach((generator, i) => { if (top >> i & 1) sum ^= generator; });
  }
  const checksum = [25, 20, 15, 10, 5, 0].map(shift => (sum ^ 1) >> shift & 31);
  return `${prefix}1${[...words, ...checksum].map(word => 'qpzry9x8gf2tvdw0s3jn54khce6mua7l'[word]).join('')}`;
}

// createKey returns the public key, and the text of the key file.
async function createKey() {
  const pair = await crypto.subtle.generateKey('X25519', true, ['deriveBits']);
  const { d, x } = await crypto.subtle.exportKey('jwk', pair.privateKey);
  const decode = text => Uint8Array.from(atob(text.replaceAll('-', '+').replaceAll('_', '/')), letter => letter.charCodeAt(0));
  const publicKey = bech32('age', decode(x));
  const file = `# The private key of Ashlar backups. No backup can be restored without it.
# public key: ${publicKey}
${bech32('age-secret-key-', decode(d)).toUpperCase()}
`;
  return { publicKey, file };
}

const button = document.querySelector('#create-key'), box = document.querySelector('#new-key');
const [note, text, download] = ['.note', 'pre', 'a'].map(selector => box.querySelector(selector));
const field = document.getElementById(button.dataset.field), saved = button.form.saved;
let shown;

function show(key) {
  shown = key;
  field.value = key.publicKey;
  saved.checked = Boolean(key.saved);
  note.textContent = 'Save this private key now. It exists only on this page, and no backup can be restored without it.';
  text.textContent = key.file;
  download.href = URL.createObjectURL(new Blob([key.file]));
  box.hidden = false;
  button.hidden = true; // a second key would replace the one that was saved
}

button.addEventListener('click', async () => {
  try {
    show(await createKey());
    download.focus();
  } catch {
    note.textContent = 'This browser cannot create the key. Run "ashlar backup keygen FILE", and enter the public key that it prints.';
    box.hidden = false;
    text.hidden = download.hidden = button.hidden = true;
  }
});

// The tabs of the task are separate pages. The browser stores the key only until the next one has loaded.
document.querySelector('.task > .choice').addEventListener('click', ({ target, ctrlKey, metaKey, shiftKey }) => {
  if (!target.matches('a') || ctrlKey || metaKey || shiftKey || field.value !== shown?.publicKey) return;
  sessionStorage.setItem('backup-key', JSON.stringify({ ...shown, saved: saved.checked }));
});
const carried = JSON.parse(sessionStorage.getItem('backup-key'));
sessionStorage.removeItem('backup-key');
if (carried) show(carried);

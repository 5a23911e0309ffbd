// @ts-check
// Checks with seeded random keys that what the console shows of a key can be typed to get that key, and no other.

import(new URL('format.js', location.href).href).then(({bytesOf, keyText, parseKey, shortKey}) => {
  const pieces = ['hex ', 'HEX', ' ', '00', '2a', 'f', '\0', '\t', '\n', '\u00a0', '\u200b', '\u200d', '\ufeff', 'ë', '😀'];
  let seed = 1;
  /** @param {number} n */
  const random = (n) => (seed = seed * 48271 % 2147483647) % n;
  for (let i = 0; i < 5000; i++) {
    const key = Array.from({length: 1 + random(5)}, () => pieces[random(pieces.length)]).join('');
    const shown = keyText(key);
    const isVisible = shown === shown.trim() && !/[\p{Cc}\u200b]/u.test(shown);
    if (!isVisible || String(parseKey(shown)) !== String(bytesOf(key))) return JSON.stringify([key, shown]);
  }
  const mangled = ['Zoë Ng', '東京', 'می\u200cرود', '❤\ufe0f'].find((text) => keyText(text) !== text);
  if (mangled) return `${mangled} is not shown as text`;
  const zeros = '\0'.repeat(31);
  return shortKey(zeros + '\t') === shortKey(zeros + '\n') ? 'long keys look alike' : 'ok';
}).catch(String).then((verdict) => Object.assign(window, {verdict}));

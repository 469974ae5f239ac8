// Tells the server the browser's time zone. A first page in another zone is loaded again.
(() => {
  const { zone, path } = document.currentScript.dataset;
  const own = Intl.DateTimeFormat().resolvedOptions().timeZone;
  const cookie = `sardonyx_zone=${own}|${-new Date().getTimezoneOffset()}`;
  const isSet = () => document.cookie.split("; ").includes(cookie);
  const wasSet = isSet();
  document.cookie = `${cookie}; path=${path}; max-age=31536000; samesite=lax`;
  if (!wasSet && isSet() && zone !== own) location.reload();
})();

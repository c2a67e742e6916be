// A cron expression in words, where its form is a common one.
const SHORTHANDS = new Map(Object.entries({ hourly: "0 * * * *", daily: "0 0 * * *", midnight: "0 0 * * *", weekly: "0 0 * * 0", monthly: "0 0 1 * *" }));
const WEEKDAYS = ["Sunday", "Monday", "Tuesday", "Wednesday", "Thursday", "Friday", "Saturday"];
const NUMBERS = /^\d+(,\d+)*$/;

const listed = (words: string[]) => new Intl.ListFormat("en").format(words);
const twoDigits = (number: string) => String(Number(number)).padStart(2, "0");

/** A step that does not divide its range leaves a shorter last interval, so it is not "every". */
function every(field: string, range: number, unit: string): string | undefined {
  const step = field === "*" ? 1 : Number(/^\*\/(\d+)$/.exec(field)?.[1]);
  return range % step === 0 ? `every ${step === 1 ? unit : `${step} ${unit}s`}` : undefined;
}

function weekdaysText(field: string): string | undefined {
  const name = (word: string) => (/^[0-7]$/.test(word) ? WEEKDAYS[Number(word) % 7] : WEEKDAYS.find((day) => day.slice(0, 3).toLowerCase() === word));
  const ranges = field.split(",").map((range) => range.split("-").map(name));
  return ranges.flat().every(Boolean) ? listed(ranges.map((range) => range.join(" to "))) : undefined;
}

export function cronText(cron: string): string | undefined {
  const text = cron.trim().toLowerCase();
  const [minute = "", hour = "", date = "", month, weekday = "", ...more] = (SHORTHANDS.get(text.replace(/^@/, "")) ?? text).split(/\s+/);
  if (month !== "*" || more.length) return undefined;
  const isDaily = date === "*" && weekday === "*";
  if (!/^\d+$/.test(minute)) return isDaily && hour === "*" ? every(minute, 60, "minute") : undefined;
  if (!NUMBERS.test(hour)) {
    const hours = isDaily ? every(hour, 24, "hour") : undefined;
    return hours && (Number(minute) ? `${hours} at :${twoDigits(minute)}` : hours);
  }
  const days = isDaily ? "daily" : date === "*" ? weekdaysText(weekday) : weekday === "*" && NUMBERS.test(date) ? `monthly on day ${listed(date.split(","))}` : undefined;
  return days && `${days} at ${listed(hour.split(",").map((each) => `${twoDigits(each)}:${twoDigits(minute)}`))}`;
}

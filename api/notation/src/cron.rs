//! Finds a cron expression that means other days here than in a crontab.

/// For cron, a day field that begins with `*` makes both apply. Here only a lone `*` does.
pub fn difference(expression: &str) -> Option<String> {
    let [_, _, day, _, weekday] = Vec::from_iter(expression.split_whitespace())[..] else {
        return None;
    };
    let fields = [day, weekday];
    (fields.iter().any(|field| field.starts_with('*'))
        && !fields.contains(&"*")
        && !weekday.starts_with('+'))
    .then(|| {
        crate::format::sanitize(&format!(
            "it runs if the day matches `{day}` or the weekday matches `{weekday}`, but cron \
             would run it only if both match: for that, write the weekday as `+{weekday}`"
        ))
    })
}

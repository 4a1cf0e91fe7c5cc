//! The full screen of `top`: draws the last response and handles keys, while the next is requested.

use std::io::{self, IsTerminal};
use std::time::Duration;

use api_types::jobs::top::{Top, TopQuery};
use ratatui::crossterm::event::{self, Event, KeyCode, KeyEvent, KeyEventKind, KeyModifiers};
use ratatui::layout::{Constraint, Layout as Areas};
use ratatui::style::Stylize;
use ratatui::text::{Line, Text};
use ratatui::widgets::Tabs;
use ratatui::{DefaultTerminal, Frame};
#[cfg(unix)]
use tokio::signal::unix::{SignalKind, signal};
#[cfg(windows)]
use tokio::signal::windows::{ctrl_break, ctrl_c};
use tokio::sync::mpsc;
use tokio::time::{Instant, sleep};

use super::tables;
use crate::args::usage::{TOP_SORTS, TopTable};
use crate::client::Client;
use crate::error::CliError;
use crate::limits::{RETRY_NOTICE_DELAY, WATCH_INTERVAL, WATCH_PAUSE_FACTOR};
use crate::output::format::sanitize;
use crate::output::table::Layout;
use crate::output::{Output, View};
use crate::session::Session;

/// Interval at which the reader of keys checks whether it is still needed.
const INPUT_POLL_INTERVAL: Duration = Duration::from_millis(100);
/// Keys that wait to be handled.
const INPUT_CAPACITY: usize = 64;

/// What the screen shows.
struct Screen {
    top: Top,
    query: TopQuery,
    table: TopTable,
    /// Index of the first visible row.
    scroll: usize,
    /// Number of visible rows.
    page: usize,
    /// Why the last request failed.
    error: Option<String>,
}

/// True if both input and output are a terminal that can move its cursor.
pub(super) fn is_available(session: &Session) -> bool {
    let is_dumb = session.environment.get("TERM") == Some("dumb");
    io::stdin().is_terminal() && io::stdout().is_terminal() && !is_dumb
}

/// Shows the screen until the user quits.
pub(super) async fn run(
    session: &Session,
    query: TopQuery,
    top: Top,
    table: TopTable,
) -> Result<(), CliError> {
    let mut screen = Screen::new(top, query, table);
    let (client, output) = (session.client()?, &session.output);
    #[cfg(unix)]
    let (mut terminate, mut interrupt) = (
        signal(SignalKind::terminate())?,
        signal(SignalKind::interrupt())?,
    );
    #[cfg(windows)]
    let (mut terminate, mut interrupt) = (ctrl_break()?, ctrl_c()?);
    let result = match ratatui::try_init() {
        Ok(mut terminal) => tokio::select! {
            result = client.with_timeout(screen.show(&mut terminal, client, output)) => result,
            _ = terminate.recv() => Ok(()),
            _ = interrupt.recv() => Ok(()),
        },
        Err(error) => Err(error.into()),
    };
    ratatui::restore();
    result
}

/// Reads the terminal's events on a thread, until the receiver is dropped or the terminal closed.
fn input() -> mpsc::Receiver<Event> {
    let (sender, receiver) = mpsc::channel(INPUT_CAPACITY);
    std::thread::spawn(move || -> io::Result<()> {
        while !sender.is_closed() {
            if event::poll(INPUT_POLL_INTERVAL)? {
                // If the receiver is gone, the loop ends.
                let _ = sender.blocking_send(event::read()?);
            }
        }
        Ok(())
    });
    receiver
}

/// Requests the overview after a pause. Also returns the next pause, which is longer if the
/// response was slow.
async fn refresh(
    client: &Client,
    query: TopQuery,
    pause: Duration,
) -> (Result<Top, CliError>, Duration) {
    sleep(pause).await;
    let started = Instant::now();
    let result = super::read(client, &query).await;
    let pause = match result {
        Ok(_) => started.elapsed() * WATCH_PAUSE_FACTOR,
        Err(_) => Duration::ZERO,
    };
    (result, pause.max(WATCH_INTERVAL))
}

impl Screen {
    fn new(top: Top, query: TopQuery, table: TopTable) -> Screen {
        Screen {
            top,
            query,
            table,
            scroll: 0,
            page: 0,
            error: None,
        }
    }

    async fn show(
        &mut self,
        terminal: &mut DefaultTerminal,
        client: &Client,
        output: &Output,
    ) -> Result<(), CliError> {
        let (mut events, layout) = (input(), super::layout(output));
        let mut next = Box::pin(refresh(client, self.query.clone(), WATCH_INTERVAL));
        loop {
            terminal.draw(|frame| self.draw(frame, &layout))?;
            let query = self.query.clone();
            tokio::select! {
                (result, pause) = &mut next => {
                    self.error = result.map(|top| self.top = top).err().map(|it| it.message);
                    next.set(refresh(client, query, pause));
                    // The client may have printed a notice.
                    if self.error.is_some() || pause >= RETRY_NOTICE_DELAY {
                        let size = terminal.size()?;
                        // Unlike `clear`, this does not ask the terminal for its cursor.
                        terminal.resize(size.into())?;
                    }
                }
                event = events.recv() => match event {
                    None => return Ok(()),
                    Some(Event::Key(key)) if key.kind == KeyEventKind::Press => {
                        if !self.handle_key(key) {
                            return Ok(());
                        }
                        if self.query != query {
                            next.set(refresh(client, self.query.clone(), Duration::ZERO));
                        }
                    }
                    // Such as a new size of the window.
                    Some(_) => {}
                },
            }
        }
    }

    /// Returns false to quit.
    fn handle_key(&mut self, key: KeyEvent) -> bool {
        let has_control = key.modifiers.contains(KeyModifiers::CONTROL);
        match key.code {
            KeyCode::Char('c') if has_control => return false,
            KeyCode::Char('q') | KeyCode::Esc => return false,
            KeyCode::Tab | KeyCode::Right => self.select_next(1),
            KeyCode::BackTab | KeyCode::Left => self.select_next(tables::ALL.len() - 1),
            KeyCode::Down => self.scroll = self.scroll.saturating_add(1),
            KeyCode::Up => self.scroll = self.scroll.saturating_sub(1),
            KeyCode::PageDown => self.scroll = self.scroll.saturating_add(self.page),
            KeyCode::PageUp => self.scroll = self.scroll.saturating_sub(self.page),
            KeyCode::Home => self.scroll = 0,
            KeyCode::End => self.scroll = usize::MAX,
            KeyCode::Char('a') => self.query.all_users = self.query.all_users.xor(Some(true)),
            KeyCode::Char(letter) => {
                if let Some((sort, _)) = TOP_SORTS.iter().find(|it| it.1.starts_with(letter)) {
                    (self.query.sort, self.scroll) = (Some(*sort), 0);
                }
            }
            _ => {}
        }
        true
    }

    fn table_index(&self) -> usize {
        let index = tables::ALL.iter().position(|it| it.0 == self.table);
        index.unwrap_or(0)
    }

    fn select_next(&mut self, steps: usize) {
        (self.table, _) = tables::ALL[(self.table_index() + steps) % tables::ALL.len()];
        self.scroll = 0;
    }

    fn draw(&mut self, frame: &mut Frame<'_>, layout: &Layout<'_>) {
        let summary = tables::summary(&self.top);
        let line = Constraint::Length(1);
        let heights = [Constraint::Length(3), line, line, Constraint::Fill(1), line];
        let [top, tabs, header, body, footer] = Areas::vertical(heights).areas(frame.area());
        frame.render_widget(Text::from_iter(summary), top);
        let titles = Tabs::new(tables::ALL.map(|(_, title)| title));
        frame.render_widget(titles.select(self.table_index()), tabs);
        let layout = Layout {
            header: true,
            width: Some(body.width.into()),
            // Styles are drawn, not written into the text.
            view: View {
                color: false,
                ..layout.view
            },
            ..*layout
        };
        let text = tables::text(self.table, &self.top, &layout).unwrap_or_else(|it| it.message);
        let mut lines = text.lines();
        frame.render_widget(Line::from(lines.next().unwrap_or("")).reversed(), header);
        self.page = body.height.into();
        self.scroll = (self.scroll).min(lines.clone().count().saturating_sub(self.page));
        frame.render_widget(Text::from_iter(lines.skip(self.scroll)), body);
        frame.render_widget(self.footer(), footer);
    }

    fn footer(&self) -> Line<'static> {
        if let Some(error) = &self.error {
            return Line::from(format!("not updated: {}", sanitize(error))).bold();
        }
        let current = self.query.sort.unwrap_or_default();
        let sorts = TOP_SORTS.map(|(sort, name)| match sort == current {
            true => name.to_uppercase(),
            false => format!("[{}]{}", &name[..1], &name[1..]),
        });
        let all = self
            .query
            .all_users
            .map_or("[a]ll users", |_| "[a] own jobs");
        Line::from(format!(
            "[q]uit  [tab] table  {all}  sort: {}",
            sorts.join(" ")
        ))
    }
}

#[cfg(test)]
mod tests {
    use api_types::jobs::top::{TopQueue, TopSort};
    use ratatui::Terminal;
    use ratatui::backend::TestBackend;

    use super::*;

    fn screen() -> Screen {
        let queue = |number| TopQueue {
            name: format!("q{number}\x1b[2J"),
            pending: number,
            ..TopQueue::default()
        };
        let top = Top {
            queues: (0..50).map(queue).collect(),
            ..Top::default()
        };
        Screen::new(top, TopQuery::default(), TopTable::Jobs)
    }

    fn draw(screen: &mut Screen, width: u16, height: u16) -> String {
        let view = View {
            now: jiff::Timestamp::UNIX_EPOCH,
            interactive: true,
            utc: true,
            color: true,
        };
        let layout = Layout {
            names: &[],
            wide: false,
            header: true,
            width: None,
            view,
        };
        let mut terminal = Terminal::new(TestBackend::new(width, height)).unwrap();
        terminal.draw(|frame| screen.draw(frame, &layout)).unwrap();
        terminal.backend().to_string()
    }

    #[test]
    fn keys_select_scroll_sort_and_quit() {
        let mut screen = screen();
        assert!(draw(&mut screen, 80, 10).contains("JOB"));
        for (key, shown, hidden) in [
            (KeyCode::Left, "q3 ", "q4 "),
            (KeyCode::PageDown, "q7 ", "q3 "),
            (KeyCode::End, "q46 ", "q45 "),
            (KeyCode::Char('m'), "[c]pu MEMORY", "q46 "),
            (KeyCode::Char('a'), "own jobs", "\x1b"),
            (KeyCode::Tab, "JOB", "QUEUE"),
        ] {
            assert!(screen.handle_key(key.into()));
            let text = draw(&mut screen, 80, 10);
            assert!(text.contains(shown) && !text.contains(hidden), "{text}");
        }
        assert_eq!(screen.query.sort, Some(TopSort::Memory));
        assert!(!screen.handle_key(KeyEvent::new(KeyCode::Char('c'), KeyModifiers::CONTROL)));
    }

    #[test]
    fn error_is_shown_below_the_last_response_in_any_window() {
        let mut screen = screen();
        (screen.table, screen.error) = (TopTable::Queues, Some("no head responds".into()));
        let text = draw(&mut screen, 80, 10);
        assert!(text.contains("q0") && text.contains("not updated: no head"));
        for (width, height) in [(1, 1), (5, 40), (300, 2)] {
            draw(&mut screen, width, height);
        }
    }
}

import ArgumentParser
import Base
import Cases
import Messages
import SiteMessages

/// Selects changes by time and person, for `history` and `undo`.
struct ChangeOptions: ParsableArguments, Sendable {
  @Option(
    help: ArgumentHelp(
      "Changes since then: 30m, 2h, 3d, or in UTC 14:05, 2026-03-01, '2026-03-01 14:05'.",
      valueName: "time"))
  var since: String?
  @Option(
    help: ArgumentHelp("Changes by this person, gateway or GATEWAY:SENDER.", valueName: "name"))
  var person: String?

  func validate() throws { _ = try selection() }

  func selection() throws -> ChangeSelection {
    // An unset variable in a script must not select everything.
    guard person != "" else { throw ValidationError("--person is empty") }
    guard let since else { return ChangeSelection(person: person ?? "") }
    let now = Runtime.clock.wallTime()
    let start = try validated { try TimeRange.start(of: since, for: "--since", now: now) }
    guard start <= now else { throw ValidationError("--since is in the future; times are in UTC") }
    return ChangeSelection(sinceMilliseconds: start.milliseconds, person: person ?? "")
  }
}

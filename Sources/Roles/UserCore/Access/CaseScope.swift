import Base
import Catalogue
import Messages
import SiteMessages
import SiteRules

/// The cases of a catalogue that one call may see, as a condition for selections and as a test of
/// single entries. Both must agree.
struct CaseScope: Sendable {
  let visibility: Visibility
  let site: String
  /// Whether series whose pixels are held back are selected, so that an export can count them.
  let listsHeld: Bool
  /// The time of the index once the call goes on without the masters.
  let offlineSince: Locked<Timestamp?>

  private var isConfinedToSite: Bool {
    visibility.isConfinedToSite || offlineSince.withLock { $0 != nil }
  }

  func narrowed(_ condition: Condition) -> Condition {
    let local = narrowed(withRefused: condition)
    return visibility.purpose == .care || listsHeld ? local : local.withoutWithheld
  }

  /// Narrows a condition, but leaves the series that the gate refuses to a later ``admits(_:)``.
  func narrowed(withRefused condition: Condition) -> Condition {
    isConfinedToSite ? condition.narrowed(toSite: site) : condition
  }

  func admits(_ entry: FileEntry) -> Bool {
    guard entry.site == site || !isConfinedToSite,
      !visibility.isPseudonymised || entry.problem.isEmpty
    else { return false }
    return (try? decide(entry).get()) != nil
  }

  /// Asks the gate about an entry of the catalogue. The permit names no file, so it opens none.
  func decide(_ entry: FileEntry) -> Result<Permit, Gate.Refusal> {
    decide(entry.metadata, id: nil, isWithheld: entry.withheld && !(listsHeld && entry.isHeld))
  }

  /// The pseudonymised store has asked the gate when it opened the record, and has marked what was
  /// refused as withheld. So only that mark is left to decide about, as long as no pixels are read.
  func decide(_ files: FileMetadata?, id: FileID?, isWithheld: Bool) -> Result<Permit, Gate.Refusal>
  {
    var known = Gate.Case(files, isWithheld: isWithheld)
    known.file = id
    return Gate.decide(known, for: visibility.isPseudonymised ? .browsing : visibility.purpose)
  }
}

import Messages
import RPC
import SiteMessages

extension Identity {
  /// The name under which the user's daemon saves this person's lists of cases and query pictures.
  /// A person who has the role `researcher` but not `reader` gets a separate name, and so cannot
  /// see notes from an earlier time as a reader, which may name patients.
  package var author: String { isResearcher ? "research:\(site)/\(name)" : node }
}

extension CaseList {
  /// Whether this saved list of cases belongs to the person whose `Identity.author` is `name`. A
  /// person from a login provider is recognized even after a change of the user name.
  package func isBy(_ name: String) -> Bool {
    Identity.person(named: author) == Identity.person(named: name)
  }
}

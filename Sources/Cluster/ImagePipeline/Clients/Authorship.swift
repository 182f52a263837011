import Messages
import RPC

extension Identity {
  /// The name under which this person owns lists of cases and the query pictures that the user's
  /// daemon keeps. With the role `researcher` the person has a separate name, because notes written
  /// with the role `reader` may name patients.
  package var author: String { isResearcher ? "research:\(site)/\(name)" : node }
}

extension CaseList {
  /// Whether this list of cases belongs to the person with the author name `name`. A person from a
  /// login provider is recognized even after a change of the user name.
  package func isBy(_ name: String) -> Bool {
    Identity.person(named: author) == Identity.person(named: name)
  }
}

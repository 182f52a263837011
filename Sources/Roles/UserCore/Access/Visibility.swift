import RPC
import SiteMessages
import SiteRules

/// What a request says about its purpose and its way of reading. Terms never give a caller more
/// than its roles allow.
package struct AccessTerms: Sendable {
  let purpose: Purpose
  let use: ReadUse
  let maximumAgeMilliseconds: UInt64
  let readsFrozen: Bool
  let isForWholeSite: Bool

  /// Describes a request.
  ///
  /// - Parameters:
  ///   - purpose: the stated purpose. Research gives the pseudonymised form.
  ///   - use: how current the answer must be, and whether neighbouring files are read ahead.
  ///   - maximumAgeMilliseconds: the greatest age of the state from which any master may answer,
  ///     or 0 if only the leader may.
  ///   - readsFrozen: whether the call also gets removed files that a data set keeps.
  ///   - isForWholeSite: whether the call is part of an export or an import of the whole site.
  package init(
    purpose: Purpose = .browsing, use: ReadUse = .exact, maximumAgeMilliseconds: UInt64 = 0,
    readsFrozen: Bool = false, isForWholeSite: Bool = false
  ) {
    self.purpose = purpose
    self.use = use
    self.maximumAgeMilliseconds = maximumAgeMilliseconds
    self.readsFrozen = readsFrozen
    self.isForWholeSite = isForWholeSite
  }
}

/// Which cases a call may see, and in which form. It follows from the caller and the purpose.
struct Visibility: Equatable, Sendable {
  enum Audience: Sendable {
    /// A reader, or a gateway for the readers of its PACS.
    case reader
    /// A person who gets only pseudonymised cases.
    case researcher
    /// A person who may list the own site's cases, but gets no picture.
    case clerk
    /// A person who moves the whole site, and so must see which cases of other sites it names.
    case mover
    /// The daemon's own work.
    case daemon
  }

  let audience: Audience
  let purpose: Purpose
  private let widest: Purpose

  /// Creates the visibility for a caller.
  ///
  /// - Parameter isDirect: false if the web server calls for the person. It never gets care,
  ///   because a stolen one could name any person.
  init(of caller: Identity, isDirect: Bool, _ terms: AccessTerms) throws(RPCError) {
    let audience: Audience
    if terms.isForWholeSite {
      guard [.uploader, .admin].allSatisfy(caller.roles.contains) else {
        throw RPCError(
          .permissionDenied, "a call for the whole site needs the roles uploader and admin")
      }
      audience = .mover
    } else if caller.isResearcher {
      audience = .researcher
    } else {
      audience = caller.opensFiles || caller.role == .gateway ? .reader : .clerk
    }
    self.init(
      audience, stated: terms.purpose,
      widest: audience == .researcher ? .research : isDirect ? .care : .browsing)
  }

  /// Creates the visibility for the daemon's own work.
  init(ofDaemonFor purpose: Purpose) { self.init(.daemon, stated: purpose, widest: .care) }

  private init(_ audience: Audience, stated: Purpose, widest: Purpose) {
    self.audience = audience
    self.widest = widest
    purpose = Gate.purpose(stated: stated, widest: widest)
  }

  /// Returns what the same caller may see for another purpose.
  func restated(_ purpose: Purpose) -> Visibility {
    Visibility(audience, stated: purpose, widest: widest)
  }

  var isPseudonymised: Bool { purpose == .research }
  var isConfinedToSite: Bool { audience == .clerk }
  var opensFiles: Bool { audience != .clerk && audience != .mover }
}

extension Purpose {
  /// Returns the purpose with which a request of this purpose selects its cases in a catalogue.
  package func ofSelection(by filter: SeriesFilter?) -> Purpose {
    self == .care && filter?.consented != true ? .care : .browsing
  }
}

import Dicom

/// The content of an association request, or of its acceptance (PS3.8, section 9.3.2).
package struct Negotiation: Sendable, Equatable {
  package var calledTitle: String
  package var callingTitle: String
  var contexts: [PresentationContext]
  /// The largest PDU that the sender of this message takes; 0: any.
  var maximumBytes = PDU.announcedBytes
  /// The SOP classes for which the requester of the association acts as the provider (SCP).
  package internal(set) var providedClasses: [String] = []
  /// The provided classes for which the requester also acts as the user.
  var usedClasses: Set<String> = []
  /// The bytes of the extended negotiation, by the UID of their SOP class (PS3.7, section D.3.3.5).
  package internal(set) var options: [String: [UInt8]] = [:]

  package var proposedClasses: [String] { contexts.map(\.classUID) }

  /// Whether the text is an AE title: 1 to 16 printable characters without a backslash.
  package static func isTitle(_ text: String) -> Bool {
    (1...16).contains(text.utf8.count) && text.first != " " && text.last != " "
      && text.utf8.allSatisfy { (0x20..<0x7F).contains($0) && $0 != UInt8(ascii: "\\") }
  }
}

extension Negotiation {
  /// Creates an association request from one AE title to another.
  ///
  /// - Parameters:
  ///   - proposing: the pairs of SOP class and transfer syntax to propose, at most 128.
  ///   - providing: the UIDs of the SOP classes for which the requester acts as the provider (SCP).
  package init(
    from calling: String, to called: String, proposing: [Syntax], providing: [String] = []
  ) {
    let contexts = proposing.enumerated().map {
      PresentationContext(
        id: UInt8(2 * $0 + 1), classUID: $1.classUID, transferSyntaxes: [$1.transferSyntax])
    }
    self.init(
      calledTitle: called, callingTitle: calling, contexts: contexts, providedClasses: providing)
  }
}

/// A SOP class with one transfer syntax.
package struct Syntax: Sendable, Hashable {
  package let classUID: String
  package let transferSyntax: String

  package init(_ classUID: String, _ transferSyntax: String = TransferSyntax.implicitLittleEndian) {
    self.classUID = classUID
    self.transferSyntax = transferSyntax
  }
}

struct PresentationContext: Sendable, Equatable {
  var id: UInt8
  /// The SOP class. It is empty in an acceptance.
  var classUID = ""
  var transferSyntaxes: [String] = []
  /// The result in an acceptance, where 0 means accepted.
  var result: UInt8 = 0
}

/// The reason for refusing an association (PS3.8, section 9.3.4).
package struct Rejection: Error, Sendable, Equatable, CustomStringConvertible {
  /// Result, source and reason.
  let codes: [UInt8]

  package static let unknownCaller = Rejection(codes: [1, 1, 3])
  package static let unknownCalledTitle = Rejection(codes: [1, 1, 7])
  package static let tryLater = Rejection(codes: [2, 3, 2])

  package var description: String {
    switch self {
    case .unknownCaller: "it does not know the calling title"
    case .unknownCalledTitle: "it does not know the called title"
    case .tryLater: "it has too many associations"
    default: "result, source and reason are \(codes)"
    }
  }
}

/// An error that says why an association has ended or a request has failed. The texts contain no
/// patient data.
package enum AssociationError: Error, Sendable, Equatable, CustomStringConvertible {
  case released
  case rejected(Rejection)
  case aborted
  case cancelled
  case timeout
  case transport(String)
  case violation(String)
  case unsupported(Syntax)
  case status(Status)

  package var description: String {
    switch self {
    case .released: "the association was released"
    case .rejected(let reason): "the peer rejected the association: \(reason)"
    case .aborted: "the peer aborted the association"
    case .cancelled: "the association was cancelled"
    case .timeout: "the peer did not answer in time"
    case .transport(let reason): reason
    case .violation(let what): "the peer sent \(what)"
    case .unsupported(let syntax):
      "the peer does not accept class \(syntax.classUID) in syntax \(syntax.transferSyntax)"
    case .status(let status): "the peer answered with status \(status)"
    }
  }
}

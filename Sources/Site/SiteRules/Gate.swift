import Messages

/// Decides whether a purpose admits the files of a case (docs/design/site.md#the-gate).
package enum Gate {
  /// A way in which pixels can identify their patient.
  package enum PixelRisk: CaseIterable, Sendable {
    case text, face
  }

  /// What the gate knows about some files of one series.
  package struct Case: Sendable {
    package var isWithheld: Bool
    /// Whether the files have a form that may leave the site.
    package var hasSharedForm: Bool
    /// Why the files must never leave the site, or empty.
    package var staysAtSite: String
    fileprivate let hasOutdatedForm: Bool
    /// The risks that were found, and that nobody has accepted.
    package var risks: Set<PixelRisk> = []

    /// Describes files by their metadata.
    ///
    /// - Parameter accepted: the risks that a rule of the site accepts for these files.
    package init(
      _ files: FileMetadata?, isWithheld: Bool, hasSharedForm: Bool = true,
      accepted: Set<PixelRisk> = []
    ) {
      self.isWithheld = isWithheld
      self.hasSharedForm = hasSharedForm && files != nil
      staysAtSite = files?.staysAtSite ?? ""
      hasOutdatedForm = files?.hasOutdatedForm == true
      if files?.burntInText == true { risks.insert(.text) }
      if files?.mayShowFace == true { risks.insert(.face) }
      risks.subtract(accepted)
    }
  }

  /// Why the gate has given no permit.
  package enum Refusal: Error, Equatable, Sendable, CustomStringConvertible {
    case withheld
    case staysAtSite(String)
    case outdatedForm
    case noSharedForm
    case pixels([PixelRisk])

    package var description: String {
      switch self {
      case .withheld: "the patient is withheld"
      case .staysAtSite(let why): why
      case .outdatedForm:
        "an earlier version has pseudonymised the file; the owner does that again in the"
          + " background after 'sfmedir admin upgrade'"
      case .noSharedForm:
        "the file was stored with pseudonymise = false, or was removed or withheld just now"
      case .pixels(let risks):
        risks.map { "\($0.finding), which needs a rule with \($0.setting)" }.joined(separator: "; ")
      }
    }

    package var reason: OmissionReason {
      switch self {
      case .withheld: .withheld
      case .outdatedForm: .unchecked
      case .staysAtSite, .noSharedForm: .notPseudonymised
      case .pixels: .pixels
      }
    }
  }

  package static func decide(_ files: Case, for purpose: Purpose) -> Result<Permit, Refusal> {
    if purpose == .care { return .success(Permit(isOnlyForCare: files.isWithheld)) }
    if files.isWithheld { return .failure(.withheld) }
    guard purpose == .research else { return .success(Permit(isOnlyForCare: false)) }
    if !files.staysAtSite.isEmpty { return .failure(.staysAtSite(files.staysAtSite)) }
    if files.hasOutdatedForm { return .failure(.outdatedForm) }
    if !files.risks.isEmpty {
      return .failure(.pixels(PixelRisk.allCases.filter(files.risks.contains)))
    }
    return files.hasSharedForm ? .success(Permit(isOnlyForCare: false)) : .failure(.noSharedForm)
  }

  /// Returns the purpose that a call gets: the stricter of the one that it states and the widest
  /// one that its caller may have. A call that states none never gets care.
  package static func purpose(stated: Purpose, widest: Purpose) -> Purpose {
    if stated == .research || widest == .research { return .research }
    return stated == .care && widest == .care ? .care : .browsing
  }
}

/// The proof that the gate has admitted some files. Only ``Gate/decide(_:for:)`` makes one.
package struct Permit: Sendable {
  /// Whether no other purpose admits the files. No cache may keep them then.
  package let isOnlyForCare: Bool

  fileprivate init(isOnlyForCare: Bool) { self.isOnlyForCare = isOnlyForCare }
}

extension Gate.PixelRisk {
  package var finding: String {
    self == .text ? "the pixels may show text" : "the series may show a face"
  }

  /// The setting with which a rule of the owner accepts the risk.
  package var setting: String { self == .text ? "allow_burnt_in_text" : "allow_faces" }
}

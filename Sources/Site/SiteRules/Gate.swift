import Base
import Cases
import Messages
import SiteMessages

/// Decides whether a purpose admits the files of a case (docs/design/site.md#the-gate).
package enum Gate {
  /// A way in which pixels can identify their patient.
  package enum PixelRisk: CaseIterable, Sendable {
    case text, face
  }

  /// What is known about the pixels of some files.
  package enum Pixels: Sendable {
    /// Nothing. Of synthetic files, the attributes decide then.
    case unchecked
    case found(FileFinding)
    /// They are not in question: another site has shared them, or only metadata are wanted.
    case admitted
  }

  /// What the gate knows about some files of one series.
  package struct Case: Sendable {
    /// The file in question, if it is only one.
    package var file: FileID?
    package var isWithheld: Bool
    /// Whether the files have a form that may leave the site.
    package var hasSharedForm: Bool
    /// Why the files must never leave the site, or empty.
    package var staysAtSite: String
    /// Whether that form must be made again first.
    package var hasOutdatedForm: Bool
    /// Whether the receiver gets a copy, in which text can be painted out.
    package var paints = false
    /// The open doubts about the files' study.
    package var doubts: [StudyDoubt] = []
    package var misnaming = Misnaming.unspecified
    fileprivate let pixels: Pixels
    fileprivate let accepted: Set<PixelRisk>
    /// The risks that the attributes of synthetic files declare; nil for real files.
    fileprivate let declared: Set<PixelRisk>?

    /// Describes files by their metadata.
    ///
    /// - Parameter accepted: the risks that a rule of the site accepts for these files.
    package init(
      _ files: FileMetadata?, isWithheld: Bool, hasSharedForm: Bool = true,
      pixels: Pixels = .unchecked, accepted: Set<PixelRisk> = []
    ) {
      self.isWithheld = isWithheld
      self.hasSharedForm = hasSharedForm && files != nil
      self.pixels = pixels
      self.accepted = accepted
      staysAtSite = files?.staysAtSite ?? ""
      hasOutdatedForm = files?.hasOutdatedForm == true
      declared = files?.isSynthetic == true ? files?.declaredRisks : nil
    }

    /// Describes files by an entry of a listing, which says nothing about their pixels.
    package init(listed entry: FileEntry, hasSharedForm: Bool = true) {
      self.init(entry.metadata, isWithheld: entry.withheld, hasSharedForm: hasSharedForm)
      doubts = entry.doubts
      misnaming = entry.misnaming
    }
  }

  /// Why the gate has given no permit.
  package enum Refusal: Error, Equatable, Sendable, CustomStringConvertible {
    case withheld
    case inDoubt(StudyDoubtReason)
    case otherPerson
    case staysAtSite(String)
    case outdatedForm
    case noSharedForm
    case pixels([PixelRisk])
    case unchecked
    case checkFailed(String)
    case noDetector
    case blocked

    package var description: String {
      switch self {
      case .withheld: "the patient is withheld"
      case .inDoubt(let reason): "the study is in doubt: \(reason.clause)"
      case .otherPerson:
        "the file states the values of another person than its patient; have the PACS send"
          + " corrected files"
      case .staysAtSite(let why): why
      case .outdatedForm:
        "an earlier version has pseudonymised the file; the owner does that again in the"
          + " background after 'sfmedir admin upgrade'"
      case .noSharedForm:
        "the file was stored with pseudonymise = false, or was removed or withheld just now"
      case .pixels(let risks):
        risks.map { "\($0.finding), which needs a review or a rule with \($0.setting)" }
          .joined(separator: "; ")
      case .unchecked: "the pixels wait for their check"
      case .checkFailed(let why): "the pixels could not be checked: \(why)"
      case .noDetector:
        "nothing has looked for text in the pixels, so only original CT, MR and PET slices leave;"
          + " 'sfmedir status' says why"
      case .blocked: "a person has blocked the picture in the review"
      }
    }

    package var reason: OmissionReason {
      switch self {
      case .withheld: .withheld
      case .inDoubt: .inDoubt
      case .otherPerson: .otherPerson
      case .staysAtSite, .noSharedForm: .notPseudonymised
      case .pixels(let risks): risks.contains(.face) ? .head : .pixels
      case .unchecked, .outdatedForm: .unchecked
      case .checkFailed: .checkFailed
      case .noDetector: .noDetector
      case .blocked: .blocked
      }
    }
  }

  package static func decide(_ files: Case, for purpose: Purpose) -> Result<Permit, Refusal> {
    if purpose == .care { return .success(Permit(files, isOnlyForCare: files.isWithheld)) }
    if files.isWithheld { return .failure(.withheld) }
    guard purpose == .research else { return .success(Permit(files, isOnlyForCare: false)) }
    if !files.staysAtSite.isEmpty { return .failure(.staysAtSite(files.staysAtSite)) }
    if let doubt = files.doubts.first { return .failure(.inDoubt(doubt.reason)) }
    if files.misnaming == .values { return .failure(.otherPerson) }
    if files.hasOutdatedForm { return .failure(.outdatedForm) }
    switch boxesToPaint(in: files) {
    case .failure(let refusal) where files.hasSharedForm || refusal != .unchecked:
      return .failure(refusal)
    case .success(let boxes) where files.hasSharedForm:
      return .success(Permit(files, isOnlyForCare: false, boxes: boxes))
    default: return .failure(.noSharedForm)
    }
  }

  /// A model that learns from stored files.
  package enum Learner: Sendable {
    /// A model that stays at the site, such as a head of findings in the user's daemon.
    case site
    /// A model or a sum that other sites get.
    case campaign
  }

  /// Decides whether a model may learn from files. It takes their pixels as they are, so files that
  /// would leave only with painted boxes are refused.
  package static func decide(_ files: Case, for learner: Learner) -> Result<Permit, Refusal> {
    if !files.isWithheld, let doubt = files.doubts.first { return .failure(.inDoubt(doubt.reason)) }
    var unpainted = files
    unpainted.paints = false
    // Synthetic pixels show no real person.
    if case .unchecked = files.pixels, files.declared != nil {
      return decide(unpainted, for: .browsing)
    }
    return decide(unpainted, for: learner == .site ? Purpose.browsing : .research)
  }

  private static func boxesToPaint(in files: Case) -> Result<[ReviewBox], Refusal> {
    func refusing(_ risks: Set<PixelRisk>?) -> Result<[ReviewBox], Refusal> {
      guard let open = risks?.subtracting(files.accepted) else { return .failure(.unchecked) }
      return open.isEmpty
        ? .success([]) : .failure(.pixels(PixelRisk.allCases.filter(open.contains)))
    }
    let file: FileFinding
    switch files.pixels {
    case .admitted: return .success([])
    case .unchecked: return refusing(files.declared)
    case .found(let finding): file = finding
    }
    if file.isBlocked { return .failure(.blocked) }
    let held = PixelRisk.allCases.filter { $0 == .text ? file.isDocument : file.isHead }
    if !file.isReleased, case .failure(let refusal) = refusing(Set(held)) {
      return .failure(refusal)
    }
    let acceptsText = files.accepted.contains(.text)
    if !file.needsNoCheck {
      if file.lacksDetector, !file.isOriginalSlice, !acceptsText { return .failure(.noDetector) }
      if file.hasFailed, files.accepted != Set(PixelRisk.allCases) {
        return .failure(.checkFailed(file.failure))
      }
    }
    let boxes = acceptsText && !file.hasAddedBoxes ? [] : file.painted
    return boxes.isEmpty || files.paints ? .success(boxes) : .failure(.pixels([.text]))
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
  /// The file that the gate was asked about, or nil if the question named no single file.
  package let file: FileID?
  /// Whether no other purpose admits the files. No cache may keep them then.
  package let isOnlyForCare: Bool
  /// The boxes that must be painted before any pixels leave.
  package let boxes: [ReviewBox]

  fileprivate init(_ files: Gate.Case, isOnlyForCare: Bool, boxes: [ReviewBox] = []) {
    file = files.file
    self.isOnlyForCare = isOnlyForCare
    self.boxes = boxes
  }
}

extension Gate.PixelRisk {
  package var finding: String {
    self == .text ? "the pixels may show text" : "the series may show a face"
  }

  /// The setting with which a rule of the owner accepts the risk.
  package var setting: String { self == .text ? "allow_burnt_in_text" : "allow_faces" }
}

extension FileMetadata {
  /// The risks that the file's attributes suggest.
  package var declaredRisks: Set<Gate.PixelRisk> {
    Set(Gate.PixelRisk.allCases.filter { $0 == .text ? burntInText : mayShowFace })
  }
}

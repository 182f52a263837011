import Base
import Enrollment
import ImageCipher
import ImagePipeline
import Keys
import Messages
import OwnerCore
import RPC
import Similarity
import SiteMessages
import SiteRules

/// What a site gives to a campaign for a head of labels or of findings.
protocol HeadContribution: Sendable {
  var report: HeadAnswer { get }
  var pictureCount: Int { get }
  /// The ids of all that the pictures come from.
  var sources: [[UInt8]] { get }
  /// The sums over the pictures, in the form for the secure sum.
  var moments: [Float] { get }

  /// Validates the head of all sites' sums. Returns nil if these are not those of pictures.
  func validate(pooled moments: [Float], _ facts: PooledSums) -> HeadValidation?
}

/// The stored pictures with which a site takes part in a campaign for a head
/// (docs/design/search.md#learning-from-labels).
struct HeadExamples: HeadContribution {
  private let classes: Int
  /// The chosen pictures. Invariant: each class has no pictures, or pictures of enough patients.
  private(set) var pictures: [LabelledPicture] = []
  private(set) var report = HeadAnswer()
  /// The ids of the files with a label and of the subjects above them, by patient.
  private var names: [UInt64: [[UInt8]]] = [:]

  var pictureCount: Int { pictures.count }
  var moments: [Float] { HeadSums(pictures, classes: classes).moments }
  var sources: [[UInt8]] { Set(pictures.map(\.patient)).flatMap { names[$0] ?? [] } }

  /// Collects the labelled pictures from the owner's records, as far as the gate admits them.
  init(for head: HeadQuestion, at owner: Owner, _ pixelChecks: PixelCheckSource) async throws {
    classes = head.classes.count
    let encoders = owner.models.encoders.all
    guard let encoder = encoders.first(where: { $0.version.hasPrefix(head.encoder) }) else {
      report.obstacle =
        "\(owner.identity.node) does not use the encoder \(head.encoder.prefix(16))"
      return
    }
    let numbers = Dictionary(head.classes.enumerated().map { ($1.lowercased(), $0) }) {
      first, _ in first
    }
    var seen: Set<[UInt8]> = []
    // Ids are random, so the first pictures are a fair sample.
    let most = min(Int(head.maximumPictures), Head.maximumPictures)
    for coding in try await owner.codingCounts().compactMap(\.coding)
    where coding.encoder == encoder.id {
      let request = ListRecordsRequest(selection: .coding(coding), withoutRegions: true)
      try await owner.forEachPage(request) { records in
        for record in records where seen.insert(record.objectID).inserted {
          let view = try? await CaseView(record, keys: owner.keys)
          let found = view?.labelledPictures(by: head.label, encoder: encoder.id) {
            numbers[$0.lowercased()]
          }
          guard let view, let found, !found.isEmpty else {
            if record.pictures.contains(where: { !$0.sealedEmbedding.isEmpty }) {
              report.unlabelled += 1
            }
            continue
          }
          names[found[0].patient, default: []] += Self.names(in: view, record)
          switch try await pixelChecks.refusalForCampaigns(
            of: view.picturedFiles, in: view, .background())
          {
          case nil: pictures += found
          case .withheld: report.withheld += UInt64(found.count)
          default: report.held += UInt64(found.count)
          }
        }
        return pictures.count < most
      }
    }
    pictures = Array(pictures.prefix(most))
    applyMinimums(of: head)
  }

  func validate(pooled moments: [Float], _ facts: PooledSums) -> HeadValidation? {
    HeadSums(
      moments: moments, pictures: Int(facts.pictures), classes: classes,
      error: Double(bitPattern: facts.roundingError)
    ).map { HeadValidation(pictures, of: $0, containsThem: facts.containsThisSite) }
  }

  static func names(in view: CaseView, _ record: ObjectRecord) -> [[UInt8]] {
    let shown = Set(record.pictures.map(\.file))
    let files = record.files.filter { shown.contains($0.number) && $0.removedAtMilliseconds == 0 }
    return view.lineage.subjects.map(\.bytes) + files.map(\.fileID)
  }

  /// Drops the classes with too few patients, and limits the pictures of each patient in a class.
  /// The sum of a class with few patients, or mostly of one, would reveal their embeddings.
  private mutating func applyMinimums(of head: HeadQuestion) {
    let limits = Dictionary(grouping: pictures, by: \.label).mapValues { pictures in
      let counts = Dictionary(grouping: pictures, by: \.patient).values.map(\.count).sorted(by: >)
      return 4 * (counts.dropFirst(Int(head.minimumClassPatients) - 1).first ?? 0)
    }
    var taken: [[UInt64]: Int] = [:]
    pictures = pictures.filter {
      let key = [UInt64($0.label), $0.patient]
      taken[key, default: 0] += 1
      return taken[key, default: 0] <= limits[$0.label, default: 0]
    }
    report.pictures = head.classes.indices.map { label in
      UInt32(pictures.count { $0.label == label })
    }
    let count = Set(pictures.map(\.patient)).count
    if count < head.minimumPatients {
      report.obstacle =
        "the terms need \(head.minimumPatients) patients with embeddings and the label"
        + " \(head.label), in classes of at least \(head.minimumClassPatients) patients;"
        + " this site has \(count)"
        + (report.held == 0 ? "" : ", and the gate holds \(report.held) pictures back")
    } else if case let distinct = Set(pictures.map(\.embedding.values)).count,
      distinct < Embedding.count
    {
      // The sum of the products of fewer embeddings spans just these, and so identifies them.
      report.obstacle =
        "sums of fewer than \(Embedding.count) different pictures would reveal them; this site has"
        + " \(distinct) within the terms' weight_cap of \(head.maximumPictures)"
    }
  }
}

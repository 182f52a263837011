import Base
import Campaigns
import Enrollment
import Federation
import ImageCipher
import ImagePipeline
import Keys
import Messages
import RPC
import Similarity

/// The stored pictures with which a site takes part in a campaign for a head
/// (docs/design/heads.md).
struct HeadExamples: Sendable {
  /// Invariant: each class has none, or those of enough patients.
  private(set) var pictures: [LabelledPicture] = []
  /// What people see. Its obstacle says why the site cannot take part.
  private(set) var report = SitePictures()
  private let classes: Int

  /// Reads the owner's records. Withheld patients are left out.
  init(for terms: Terms, _ head: Terms.Head, at owner: ImageOwner) async throws {
    classes = terms.classes.count
    guard let encoder = owner.models.encoder, encoder.version.hasPrefix(head.encoder) else {
      report.obstacle =
        "\(owner.identity.node) does not use the encoder \(head.encoder.prefix(16))"
      return
    }
    let numbers = Dictionary(terms.classes.enumerated().map { ($1.name.lowercased(), $0) }) {
      first, _ in first
    }
    var seen: Set<[UInt8]> = []
    // Ids are random, so the first pictures are a fair sample.
    let most = min(terms.weightCap, Head.maximumPictures)
    for coding in try await owner.countCodes() where coding.encoder == encoder.id {
      var request = ListRecordsRequest(selection: .coding(coding), abridged: true)
      while pictures.count < most {
        let page = try await owner.ask(MasterCloudMethods.listRecords, request, .background())
        for record in page.records
        where record.removedAtMilliseconds == 0 && seen.insert(record.imageID).inserted {
          var record = record
          record.pictures = record.visiblePictures
          let value = try? await owner.opened(record).tags.labels(sharedBy: record.pictures)[
            head.label]
          guard let label = value.flatMap({ numbers[$0.lowercased()] }) else {
            report.unlabelled += 1
            continue
          }
          let found = record.labelledPictures(
            as: label, encoder: encoder.id, opener: DescriptorOpener(owner.keys.ring))
          if record.withheld { report.excluded += UInt64(found.count) } else { pictures += found }
        }
        guard page.more, let last = page.records.last,
          request.after.lexicographicallyPrecedes(last.imageID)
        else { break }
        request.after = last.imageID
      }
    }
    pictures = Array(pictures.prefix(most))
    applyMinimums(of: terms, head)
  }

  /// The sum of a class with few patients, or mostly of one, would reveal their embeddings.
  private mutating func applyMinimums(of terms: Terms, _ head: Terms.Head) {
    let limits = Dictionary(grouping: pictures, by: \.label).mapValues { pictures in
      let counts = Dictionary(grouping: pictures, by: \.patient).values.map(\.count).sorted(by: >)
      return 4 * (counts.dropFirst(head.minimumClassPatients - 1).first ?? 0)
    }
    var taken: [[UInt64]: Int] = [:]
    pictures = pictures.filter {
      let key = [UInt64($0.label), $0.patient]
      taken[key, default: 0] += 1
      return taken[key, default: 0] <= limits[$0.label, default: 0]
    }
    report.classes = zip(terms.classes, counts).map {
      ClassPictures(name: $0.name, training: UInt64($1))
    }
    let count = Set(pictures.map(\.patient)).count
    if count < head.minimumPatients {
      report.obstacle =
        "the terms need \(head.minimumPatients) patients with embeddings and the label"
        + " \(head.label), in classes of at least \(head.minimumClassPatients) patients;"
        + " this site has \(count)"
    }
  }

  private var counts: [Int] { (0..<classes).map { label in pictures.count { $0.label == label } } }

  var moments: [Float] { HeadSums(pictures, classes: classes).moments }

  /// - Parameter pooled: for the closing order, the sums of all members. They are validated on this
  ///   site's pictures, each time without the patients who are the queries.
  /// - Parameter isCounted: whether they contain this site's sums.
  func riders(validating pooled: HeadSums?, isCounted: Bool) -> [UInt32] {
    let figures = pooled.map { HeadValidation(pictures, of: $0, containsThem: isCounted) }
    func sum(_ mean: Double?) -> Riders.Precision {
      Riders.Precision(
        queries: figures?.queries ?? 0, sum: (mean ?? 0) * Double(figures?.queries ?? 0))
    }
    return Riders(
      weight: pictures.count, steps: 0, loss: 0, clean: sum(figures?.precision),
      attacked: sum(figures?.precisionWithout), pictures: counts
    ).words
  }
}

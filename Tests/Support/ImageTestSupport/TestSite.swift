import Base
import Cases
import ImageEncoder
import ImagePipeline
import Keys
import Messages
import RPC
import Similarity
import Testing

/// Stores files and changes rows with the keys of a site, but without an owner and its rules.
///
/// Its calls bypass the ``MasterProxy``.
public struct TestSite: Sendable {
  let name: String
  let keys: KeyRing
  let master: @Sendable () async throws -> Channel

  private var cipher: RowCipher { RowCipher(site: name, keys: keys) }

  /// Stores files of one series as one object. The parameters are those of ``TestObject``.
  @discardableResult
  public func store(
    _ files: [[UInt8]], name fileName: String = "a.png", patient: String? = nil,
    labels: KeyValuePairs<String, String> = [:], into collection: String = "default",
    model: HashModel? = nil, encoder: EncoderModel? = nil,
    forge: (inout ObjectRecord) async throws -> Void = { _ in }
  ) async throws -> TestObject {
    var object = try await TestObject(
      files, name: fileName,
      labels: [Label](labels) + [Label(key: Label.patient, value: patient ?? "")], site: name,
      keys: keys, into: collection, model: model, encoder: encoder)
    try await forge(&object.record)
    try await put(object)
    return object
  }

  /// Uploads an object. A series or study that exists stays as it is, but gets the labels.
  public func put(_ object: TestObject) async throws {
    var rows: [PlainRow] = []
    for var new in object.rows {
      let version = new.name.kind == .object ? 0 : try await row(new.name).version
      new.version = version + 1
      if version == 0 || new.name.kind == .labels { rows.append(new) }
    }
    let header = PutObjectHeader(record: object.record, commit: try cipher.commit(of: rows))
    _ = try await master().put(header, object.bytes, .generous)
  }

  /// Replaces all labels of a subject.
  public func label(_ subject: Subject, _ labels: [Label]) async throws {
    let series = subject.level == .file ? try await views(of: subject).first?.lineage.series : nil
    try await change(RowName(.labels, subject.bytes), .label) {
      $0.facts.parent = series?.bytes ?? []
      $0.content.labels = labels
    }
  }

  /// Changes only the consent row of a Patient ID. The series stay in their collections.
  public func withhold(_ patient: String, _ isWithheld: Bool = true) async throws {
    let token = try SiteNaming(site: name, keys: keys).consentToken(patient)
    try await change(RowName(.consent, token.bytes), isWithheld ? .withhold : .release) {
      $0.facts.withheld = isWithheld
      $0.content.patient = patient
    }
  }

  /// Removes or restores all files of a subject.
  public func remove(_ subject: Subject, restores: Bool = false) async throws {
    for view in try await views(of: subject) {
      let files = view.record.files.filter { subject.level != .file || $0.fileID == subject.bytes }
      let numbers = files.map(\.number)
      try await change(RowName(.object, view.id.bytes), restores ? .restore : .remove) {
        let others = Set($0.facts.removed).subtracting(numbers)
        $0.facts.removed = others.union(restores ? [] : numbers).sorted()
      }
    }
  }

  /// Moves the objects of a subject, and their series, to a collection.
  public func move(_ subject: Subject, to collection: String) async throws {
    for view in try await views(of: subject) {
      for name in [RowName(.series, view.lineage.series.bytes), RowName(.object, view.id.bytes)] {
        try await change(name, .move) { $0.shareUnchecked(in: collection.asInRow) }
      }
    }
  }

  /// Commits the next version of a row.
  ///
  /// - Parameter forge: changes the sealed row, as a thief without the site's keys could.
  public func change(
    _ name: RowName, _ action: RowAction, _ edit: (inout PlainRow) -> Void,
    forge: (inout SealedRow) -> Void = { _ in }
  ) async throws {
    var next = try await row(name).next(by: PlainRow.Command(action, by: "test"))
    edit(&next)
    var commit = try cipher.commit(of: [next])
    forge(&commit.rows[0])
    _ = try await master().unary(MasterCloudMethods.commit, commit, .generous)
  }

  /// The present version of a row, which is 0 if the row does not exist.
  public func row(_ name: RowName) async throws -> PlainRow {
    let request = ReadRowsRequest(selection: .kind(name.kind), id: name.id)
    let rows = try await master().replies(MasterCloudMethods.readRows, request).flatMap(\.rows)
    return try rows.first.map(cipher.open) ?? PlainRow(name)
  }

  /// The objects of a subject, with all files and pictures, also removed ones.
  public func views(of subject: Subject) async throws -> [CaseView] {
    let request = LookupRequest(names: [subject.bytes], withAllFiles: true, withPictures: true)
    return try await master().replies(MasterCloudMethods.lookup, request).flatMap(\.records)
      .map { try CaseView($0, keys: keys) }
  }

  /// The object of a file.
  public func view(of file: FileID) async throws -> CaseView {
    try #require(await views(of: .file(file)).first)
  }
}

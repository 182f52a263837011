import Base
import Glibc
import XML

/// One response of ListObjectVersions or ListObjectsV2, or of Google's own listing of versions.
struct ListingPage {
  private(set) var versions: [ObjectVersion] = []
  /// The query of the next page; nil after the last one.
  private(set) var next: [(String, String)]?
  /// The parameter with which a request selects one of these versions; nil if none has an id.
  private(set) var versionParameter: String?

  static let amazonParameter = "versionId"
  private static let maximumEntries = 2000
  private static let maximumNameBytes = 1024

  /// Parses a response. Returns nil if it is no valid listing.
  ///
  /// - Parameter prefix: is removed from the keys.
  init?(_ bytes: [UInt8], prefix: String) {
    guard let page = XMLRecords(bytes), page.records.count <= Self.maximumEntries,
      ["ListVersionsResult", "ListBucketResult"].contains(page.root)
    else { return nil }
    for (kind, fields) in page.records where ["Version", "DeleteMarker", "Contents"].contains(kind)
    {
      guard let key = fields["Key"], key.hasPrefix(prefix),
        fields.values.allSatisfy({ $0.utf8.count <= Self.maximumNameBytes })
      else { return nil }
      let id = fields["VersionId"] ?? (kind == "Contents" ? nil : fields["Generation"])
      if id != nil {
        versionParameter = fields["VersionId"] == nil ? "generation" : Self.amazonParameter
      }
      versions.append(
        ObjectVersion(
          key: String(key.dropFirst(prefix.count)), id: id?.isEmpty == true ? nil : id,
          sizeBytes: fields["Size"].flatMap { UInt64($0) } ?? 0,
          isCurrent: kind == "Contents" || kind == "Version" && fields["IsLatest"] == "true",
          isDeleteMarker: kind == "DeleteMarker",
          storedAt: fields["LastModified"].flatMap(Timestamp.init(s3:)), digest: fields["ETag"]))
    }
    guard page.fields["IsTruncated"] == "true" else { return }
    let positions = [
      ("continuation-token", "NextContinuationToken"), ("key-marker", "NextKeyMarker"),
      ("version-id-marker", "NextVersionIdMarker"), ("marker", "NextMarker"),
      ("generation-marker", "NextGenerationMarker"),
    ].map { ($0, page.fields[$1] ?? "") }.filter { !$1.isEmpty }
    guard !positions.isEmpty else { return nil }
    next = positions
  }

  /// Sorts a whole listing by key, and the versions of each key by age.
  ///
  /// - Parameter hasGenerations: whether the listing is Google's, which has the oldest version of a
  ///   key first. Amazon's has it last.
  static func oldestFirst(_ listing: [ObjectVersion], hasGenerations: Bool) -> [ObjectVersion] {
    // The sort is stable, so versions with the same time keep this order.
    (hasGenerations ? listing : listing.reversed()).sorted {
      if $0.key != $1.key { return $0.key < $1.key }
      if $0.isCurrent != $1.isCurrent { return $1.isCurrent }
      return $0.storedAt ?? .earliest < $1.storedAt ?? .earliest
    }
  }
}

extension LockRule {
  /// Parses the response of GetObjectLockConfiguration. Returns nil unless Object Lock is enabled.
  init?(configuration bytes: [UInt8]) {
    guard let document = XMLRecords(bytes), document.fields["ObjectLockEnabled"] == "Enabled"
    else { return nil }
    let rule = document.records.first { $0.name == "Rule" }?.fields ?? [:]
    func number(_ name: String) -> Int { rule[name].flatMap { UInt16($0) }.map(Int.init) ?? 0 }
    let days = number("Days") + 366 * number("Years")
    self.init(mode: days > 0 ? rule["Mode"].map(S3Connection.word) : nil, days: days)
  }
}

extension Timestamp {
  /// Parses a time as S3 writes it: "2026-01-31T23:59:59Z", with or without a fraction.
  init?(s3 text: String) {
    let numbers = text.utf8.prefix(19).split { !(48...57).contains($0) }.compactMap {
      $0.count > 4 ? nil : Int32(String(decoding: $0, as: UTF8.self))
    }
    guard numbers.count == 6, numbers[0] >= 1970 else { return nil }
    var parts = tm()
    parts.tm_year = numbers[0] - 1900
    parts.tm_mon = numbers[1] - 1
    parts.tm_mday = numbers[2]
    parts.tm_hour = numbers[3]
    parts.tm_min = numbers[4]
    parts.tm_sec = numbers[5]
    let rest = text.dropFirst(19)
    let fraction = rest.first == "." ? rest.dropFirst().prefix(while: \.isNumber) : ""
    guard let seconds = UInt64(exactly: timegm(&parts)) else { return nil }
    self.init(milliseconds: 1000 * seconds + (UInt64((fraction + "000").prefix(3)) ?? 0))
  }
}

/// An XML document as S3 writes them: the root's texts, and its children with the texts below them.
final class XMLRecords: XMLVisitor {
  private(set) var root = ""
  private(set) var fields: [String: String] = [:]
  private(set) var records: [(name: String, fields: [String: String])] = []

  private var depth = 0
  private var record: [String: String] = [:]

  /// Parses a document. Returns nil if the bytes are not well-formed XML.
  init?(_ bytes: [UInt8]) { guard visit(bytes) else { return nil } }

  func begin(_ name: String, _ attributes: XMLAttributes) { depth += 1 }

  func end(_ name: String, text value: String) {
    switch depth {
    case 1: root = name
    case 2 where record.isEmpty: fields[name] = value
    case 2: records.append((name, exchange(&record, with: [:])))
    case 3: record[name] = value
    default: record[name] = record[name] ?? value
    }
    depth -= 1
  }
}

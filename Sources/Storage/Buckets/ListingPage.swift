import Base
import CExpat

/// One response of ListObjectVersions or ListObjectsV2.
struct ListingPage {
  private(set) var versions: [ObjectVersion] = []
  /// The query of the next page; nil after the last one.
  private(set) var next: [(String, String)]?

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
      versions.append(
        ObjectVersion(
          key: String(key.dropFirst(prefix.count)), id: fields["VersionId"],
          sizeBytes: fields["Size"].flatMap { UInt64($0) } ?? 0,
          isCurrent: kind == "Contents" || kind == "Version" && fields["IsLatest"] == "true"))
    }
    guard page.fields["IsTruncated"] == "true" else { return }
    let positions = [
      ("continuation-token", "NextContinuationToken"), ("key-marker", "NextKeyMarker"),
      ("version-id-marker", "NextVersionIdMarker"),
    ].map { ($0, page.fields[$1] ?? "") }.filter { !$1.isEmpty }
    guard !positions.isEmpty else { return nil }
    next = positions
  }
}

/// An XML document as S3 writes them: the root's texts, and its children that have texts.
final class XMLRecords {
  private(set) var root = ""
  private(set) var fields: [String: String] = [:]
  private(set) var records: [(name: String, fields: [String: String])] = []

  private var depth = 0
  private var text: [UInt8] = []
  private var record: [String: String] = [:]

  /// Parses a document. Returns nil if the bytes are not well-formed XML.
  init?(_ bytes: [UInt8]) {
    guard !bytes.isEmpty, let parser = XML_ParserCreate(nil) else { return nil }
    defer { XML_ParserFree(parser) }
    XML_SetUserData(parser, Unmanaged.passUnretained(self).toOpaque())
    // With this handler, Expat does not expand entities that the document defines.
    XML_SetDefaultHandler(parser) { _, _, _ in }
    XML_SetStartElementHandler(parser) { context, _, _ in XMLRecords.of(context).begin() }
    XML_SetEndElementHandler(parser) { XMLRecords.of($0).end(String(cString: $1!)) }
    XML_SetCharacterDataHandler(parser) {
      XMLRecords.of($0).text += UnsafeRawBufferPointer(start: $1, count: Int($2))
    }
    let status = bytes.withUnsafeBytes {
      XML_Parse(parser, $0.assumingMemoryBound(to: CChar.self).baseAddress, Int32($0.count), 1)
    }
    guard status == XML_STATUS_OK else { return nil }
  }

  private static func of(_ context: UnsafeMutableRawPointer?) -> XMLRecords {
    Unmanaged<XMLRecords>.fromOpaque(context!).takeUnretainedValue()
  }

  private func begin() {
    depth += 1
    text = []
  }

  private func end(_ name: String) {
    let value = String(decoding: exchange(&text, with: []), as: UTF8.self)
    switch depth {
    case 1: root = name
    case 2 where record.isEmpty: fields[name] = value
    case 2: records.append((name, exchange(&record, with: [:])))
    case 3: record[name] = value
    default: break
    }
    depth -= 1
  }
}

import Base
import Keys
import Messages
import SiteMessages
import TestScheduling
import Testing

@testable import ImagePipeline

/// Ids, keys and seals as docs/formats defines them. All references were computed in Python.
@Suite(.computes) struct VectorTests {
  private let key = SecretBytes(Array(0..<32))
  private var ring: KeyRing {
    KeyRing(keys: [
      KeyID(.identity(of: "main"), 1): key, KeyID(.image(CollectionName(site: "main")), 1): key,
    ])
  }

  private func sixteen(_ byte: UInt8) -> [UInt8] { Array(repeating: byte, count: 16) }
  private func hex(_ key: SecretBytes) -> String { key.withBytes { Array($0).hex } }

  @Test func idsAndTokens() throws {
    let naming = try SiteNaming(site: "main", keys: ring)
    var file = FileMetadata(fileDigest: sha256(Array("abc".utf8)))
    #expect(
      naming.fileID(fileDigest: file.fileDigest).description == "fe4330096b4b0496dc8433fe139aa08c")
    #expect(
      naming.lineage(of: file).subjects.map(\.bytes.hex) == [
        "cbe186c772996fad7ba9462ac0afc958", "dfc70b0fde2b613837887eb29110df47",
        "ec15aad92000b96c61d13d780b82c753",
      ])
    file.dicom = DicomAttributes(
      patientID: "4711", studyUid: "1.2.3", seriesUid: "1.2.4", birthDate: "19500102")
    #expect(
      naming.lineage(of: file).subjects.map(\.bytes.hex) == [
        "cf209621047bf411dec0a2fb7123ae7d", "d7e5daa950dbc49ca3133f45a814886e",
        "ef6575da93b9bf2381f615423ad6e698",
      ])
    #expect(naming.consentToken("4711").bytes.hex == "51f3839894ff45be6793ceed0a215d39")
    #expect(naming.token(.instance, "1.2.5").hex == "4b7d983457072ef7c511cbb1795b4653")
  }

  @Test func keys() throws {
    let keys = ObjectKeys(own: key)
    #expect(hex(keys.shared) == "0d26afc50d1e1d8d580d0dfc0c0653144a3c0aae52038066c7de59f9cda6dee8")
    #expect(
      hex(keys.contentKey(number: 12, salt: sixteen(0xCD)))
        == "3c2d82cd32709b546db34e9e9f48e7c62d87d419ef2062466c75f069f2937142")
    #expect(
      hex(try SiteNaming(site: "main", keys: ring).labelKey(of: sixteen(0xEE)))
        == "d52de5adae079211e3bd1dcd4abde04471b8e06fa94f327f9591d94abfcbd257")
  }

  @Test func sealsOfAnObject() throws {
    let file = ObjectFile(number: 12, fileID: sixteen(0xFF), salt: sixteen(0xCD))
    let ciphers = [PartCipher(summaryUnder: key), PartCipher(describing: file, under: key)]
    let seals = [
      "01a0a1a2a3a4a5a6a7a8a9aaab7d54c04dc54bf116806a6b3cd214d9156f3fffec54a38f",
      "01a0a1a2a3a4a5a6a7a8a9aaab15217d599caa40aae95a1ad502120ec6ed581020693665",
    ]
    for (cipher, seal) in zip(ciphers, seals) {
      let opened: FileMetadata = try cipher.open(#require([UInt8](hex: seal)), "a part")
      #expect(opened.fileName == "a")
    }
  }

  @Test func sealOfARow() throws {
    let seal =
      "0100000001a0a1a2a3a4a5a6a7a8a9aaabe6187c2b6fcf3688535487d302b595a6cfbf22378b606b6fc64d69c6"
    let row = SealedRow(
      kind: .consent, id: sixteen(0xEE), version: 2, command: sixteen(0xAA),
      facts: RowFacts(withheld: true), sealed: try #require([UInt8](hex: seal)))
    #expect(try RowCipher(site: "main", keys: ring).open(row).content.patient == "4711")
  }

  @Test func aSealAuthenticatesTheCanonicalEncodingOfTheSixFacts() throws {
    let seal =
      "0100000001a0a1a2a3a4a5a6a7a8a9aaabe6187c2b6fcf3688535487d3b4c59770e51f7302a8ab71c0453bba6d"
    // The fields are in reverse order, `removed` is not packed, and field 99 is unknown.
    let stored = try #require([UInt8](hex: "9806013001280028ac0222016318011201021201030a0101"))
    let facts = try RowFacts(decoding: stored)
    #expect(facts.encoded().hex == "0a010112010212010318012201632a0300ac023001")
    let row = SealedRow(
      kind: .consent, id: sixteen(0xEE), version: 2, command: sixteen(0xAA), facts: facts,
      sealed: try #require([UInt8](hex: seal)))
    #expect(try RowCipher(site: "main", keys: ring).open(row).content.patient == "4711")
  }
}

import Base
import Messages
import RPC
import TestSupport
import Testing

@testable import ClusterClient

@Suite struct CodecTests {
  private static func everything() throws -> Schema {
    try Schema(CompiledTypes.describe(CompiledTypes.messageNames))
  }

  /// A schema with field types that the project does not use: a message "m", and a message "self"
  /// that contains itself.
  static func exotic() throws -> Schema {
    var message = MessageDescription(name: "m")
    let types: [FieldType] = [
      .double, .float, .int32, .int64, .sint32, .sint64, .sfixed32, .sfixed64, .enum, .string,
    ]
    for (index, type) in types.enumerated() {
      for repeated in [false, true] {
        let field = FieldDescription(
          name: "f_\(type.rawValue)" + (repeated ? "_list" : ""),
          number: UInt32(index + 1) + (repeated ? 100 : 0), label: repeated ? .repeated : .singular,
          type: type, typeName: type == .enum ? "e" : "", packed: repeated && type != .string)
        message.fields.append(field)
      }
    }
    var enumeration = EnumDescription(name: "e")
    for (name, number) in [("ZERO", 0), ("MINUS", -1)] as [(String, Int32)] {
      enumeration.values.append(
        EnumValueDescription(name: name, number: UInt32(bitPattern: number)))
    }
    var inner = MessageDescription(name: "self")
    for (index, label) in [FieldLabel.optional, .repeated].enumerated() {
      let field = FieldDescription(
        name: index == 0 ? "one" : "many", number: UInt32(index + 1), label: label, type: .message,
        typeName: "self")
      inner.fields.append(field)
    }
    return try Schema(DescribeTypesReply(messages: [message, inner], enums: [enumeration]))
  }

  // MARK: Comparison with the compiled types

  @Test func allMessagesSurviveARoundTrip() throws {
    let entropy = SeededEntropy.announced()
    let schema = try Self.everything()
    for type in registeredMessageTypes {
      for _ in 0..<40 { try checkRoundTrip(type, schema, entropy) }
    }
  }

  private func checkRoundTrip<Message: WireMessage>(
    _: Message.Type, _ schema: Schema, _ entropy: SeededEntropy
  ) throws {
    let name = String(cString: Message.descriptor.pointee.name)
    let json = try RandomMessage(schema: schema, entropy: entropy).object(name)
    let bytes = try MessageEncoder(schema: schema).encode(.object(json), as: name)
    // protobuf-c reads the same values, because it writes the same bytes from them.
    #expect(try Message(decoding: bytes).encoded() == bytes, "\(name): \(json.line)")
    let back = try MessageDecoder(schema: schema).decode(bytes, as: name)
    #expect(back == json, "\(name): \(json.line) became \(back.line)")
    let parsed = try JSONValue(parsing: back.line)
    #expect(try MessageEncoder(schema: schema).encode(parsed, as: name) == bytes)
  }

  @Test func valuesMatchTheGeneratedTypes() throws {
    let schema = try Self.everything()
    let text = """
      {"image_id": "AAEC/w", "owner": "größe", "pictures": [
        {"frame": 2, "codes": [{"bits": "64", "code": 18446744073709551615}, {}]}],
       "sealedBytes": "9007199254740993", "imageKeyVersion": 7.0, "sealedTag": "-_8="}
      """
    let record = try ImageRecord(
      decoding: MessageEncoder(schema: schema).encode(
        JSONValue(parsing: text), as: "sfmedir.v1.ImageRecord"))
    #expect(record.imageID == [0, 1, 2, 255])
    #expect(record.owner == "größe")
    #expect(record.pictures.map(\.frame) == [2])
    #expect(record.pictures[0].codes.map(\.bits) == [64, 0])
    #expect(record.pictures[0].codes.map(\.code) == [.max, 0])
    #expect(record.sealedBytes == 9_007_199_254_740_993)
    #expect(record.imageKeyVersion == 7)
    #expect(record.sealedTag == [0xfb, 0xff])
    let json = try MessageDecoder(schema: schema).decode(
      record.encoded(), as: "sfmedir.v1.ImageRecord")
    #expect(
      json.line == #"{"imageId":"AAEC/w==","owner":"größe","pictures":[{"frame":2,"codes":"#
        + #"[{"bits":64,"code":"18446744073709551615"},{}]}],"imageKeyVersion":7,"#
        + #""sealedBytes":"9007199254740993","sealedTag":"+/8="}"#)
  }

  @Test func zerosAreIncludedOnRequest() throws {
    var decoder = MessageDecoder(schema: try Self.everything())
    decoder.givesZeros = true
    #expect(
      try decoder.decode([], as: "sfmedir.v1.ImageRecord").line
        == #"{"imageId":"","owner":"","pictures":[],"wrappedDataKey":"","imageKeyVersion":0,"#
        + #""sealedTags":"","sealedBytes":"0","sealedTag":"","storedAtMilliseconds":"0","#
        + #""imageKeyFingerprint":"","collection":"","patientToken":"","withheld":false,"#
        + #""removedAtMilliseconds":"0","aliasToken":"","sealedIdentity":"","sealedRemainder":""}"#
    )
    #expect(
      try decoder.decode([], as: "grpc.health.v1.HealthCheckResponse").line
        == #"{"status":"UNKNOWN"}"#)
  }

  // MARK: Types that only a newer daemon has

  /// The bytes are from protobuf's encoding guide, and from its definitions.
  @Test(
    arguments: [
      (#"{"f1":1.5}"#, [0x09, 0, 0, 0, 0, 0, 0, 0xf8, 0x3f]),
      (#"{"f1":"-Infinity"}"#, [0x09, 0, 0, 0, 0, 0, 0, 0xf0, 0xff]),
      (#"{"f2":0.1}"#, [0x15, 0xcd, 0xcc, 0xcc, 0x3d]),
      (#"{"f5":-2}"#, [0x18, 0xfe, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0x01]),
      (#"{"f3":"-1"}"#, [0x20, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0x01]),
      (#"{"f17":-1}"#, [0x28, 0x01]),
      (#"{"f17":2147483647}"#, [0x28, 0xfe, 0xff, 0xff, 0xff, 0x0f]),
      (#"{"f17":-2147483648}"#, [0x28, 0xff, 0xff, 0xff, 0xff, 0x0f]),
      (#"{"f18":"-2"}"#, [0x30, 0x03]), (#"{"f15":-1}"#, [0x3d, 0xff, 0xff, 0xff, 0xff]),
      (#"{"f16":"1"}"#, [0x41, 1, 0, 0, 0, 0, 0, 0, 0]),
      (#"{"f14":"MINUS"}"#, [0x48, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0x01]),
      (#"{"f5List":[3,270,86942]}"#, [0xba, 0x06, 6, 0x03, 0x8e, 0x02, 0x9e, 0xa7, 0x05]),
      (#"{"f2List":[0.0,-1.5]}"#, [0xb2, 0x06, 8, 0, 0, 0, 0, 0, 0, 0xc0, 0xbf]),
      (#"{"f9List":["","a"]}"#, [0xf2, 0x06, 0, 0xf2, 0x06, 1, 0x61]),
    ] as [(String, [UInt8])]) func unusedTypesSurviveARoundTrip(_ json: String, _ bytes: [UInt8])
    throws
  {
    let schema = try Self.exotic()
    #expect(try MessageEncoder(schema: schema).encode(JSONValue(parsing: json), as: "m") == bytes)
    #expect(try MessageDecoder(schema: schema).decode(bytes, as: "m").line == json)
  }

  @Test(
    arguments: [
      // Unpacked numbers in a packed field.
      ([0xb8, 0x06, 3, 0xb8, 0x06, 4], #"{"f5List":[3,4]}"#),
      // An unknown field and a wrong wire type are skipped.
      ([0xf8, 0x01, 9, 0x28, 0x01], #"{"f17":-1}"#),
      ([0x2d, 1, 2, 3, 4, 0x28, 0x01], #"{"f17":-1}"#),
      // The last value wins.
      ([0x28, 0x01, 0x28, 0x03], #"{"f17":-2}"#),
      // Excess bits are dropped.
      ([0x28, 0x81, 0x80, 0x80, 0x80, 0x10], #"{"f17":-1}"#),
      ([0x48, 0x05], #"{"f14":5}"#),
    ] as [([UInt8], String)]) func unusualEncodingsAreAccepted(_ bytes: [UInt8], _ json: String)
    throws
  {
    #expect(try MessageDecoder(schema: Self.exotic()).decode(bytes, as: "m").line == json)
  }

  @Test func partsOfASubmessageAreMerged() throws {
    let bytes: [UInt8] = [0x0a, 2, 0x12, 0, 0x0a, 2, 0x12, 0]
    #expect(
      try MessageDecoder(schema: Self.exotic()).decode(bytes, as: "self").line
        == #"{"one":{"many":[{},{}]}}"#)
  }

  /// JSON may set only one field of a oneof; on the wire the last one wins.
  @Test func fieldsOfAOneofAreExclusive() throws {
    let schema = try Self.everything()
    let error = #expect(throws: CodecError.self) {
      try MessageEncoder(schema: schema).encode(
        JSONValue(parsing: #"{"summary":{},"result":{}}"#), as: "sfmedir.v1.QueryReply")
    }
    #expect(error?.description == "'summary' and 'result' exclude each other")
    let summary = QueryReply(content: .summary(QuerySummary(byCode: true))).encoded()
    let result = QueryReply(content: .result(QueryResult(rank: 3))).encoded()
    let decoder = MessageDecoder(schema: schema)
    for (bytes, json) in [
      (summary + result, #"{"result":{"rank":3}}"#),
      (result + summary, #"{"summary":{"byCode":true}}"#),
    ] {
      #expect(try decoder.decode(bytes, as: "sfmedir.v1.QueryReply").line == json)
    }
  }

  // MARK: Invalid JSON

  @Test(arguments: [
    (
      #"{"record":{"pictures":[{},{"codez":1}]}}"#,
      "record.pictures[1]: sfmedir.v1.SearchablePicture has no field 'codez'"
    ),
    (#"{"rank":-1}"#, "rank: expected an integer from 0 to 4294967295, not -1"),
    (#"{"rank":4294967296}"#, "rank: expected an integer from 0 to 4294967295, not 4294967296"),
    (#"{"rank":1.5}"#, "rank: expected an integer from 0 to 4294967295, not 1.5"),
    (#"{"rank":"+1"}"#, #"rank: expected an integer from 0 to 4294967295, not "+1""#),
    (#"{"rank":true}"#, "rank: expected an integer from 0 to 4294967295, not true"),
    (#"{"record":[]}"#, "record: sfmedir.v1.ImageRecord is an object, not an array"),
    (#"{"record":{"pictures":{}}}"#, "record.pictures: expected an array, not an object"),
    (#"{"record":{"pictures":[null]}}"#, "record.pictures[0]: null cannot be an element"),
    (#"{"record":{"owner":5}}"#, "record.owner: expected a string, not 5"),
    (#"{"record":{"imageId":"?"}}"#, #"record.imageId: "?" is not base64"#),
    (
      #"{"record":{"sealedBytes":1e19}}"#,
      "record.sealedBytes: expected an integer from 0 to 18446744073709551615, not 1e+19"
    ),
    (
      #"{"record":{"image_id":"","imageId":""}}"#,
      "record: the field 'imageId' is given twice, under both of its names"
    ),
    ("[]", "sfmedir.v1.SearchResult is an object, not an array"),
  ]) func errorsNameThePlaceInTheJSON(_ json: String, _ problem: String) throws {
    let encoder = MessageEncoder(schema: try Self.everything())
    let error = #expect(throws: CodecError.self) {
      try encoder.encode(JSONValue(parsing: json), as: "sfmedir.v1.SearchResult")
    }
    #expect(error?.description == problem)
  }

  @Test(arguments: [
    #"{"f2":1e39}"#, #"{"f1":"inf"}"#, #"{"f1":"1x"}"#, #"{"f14":"PLUS"}"#, #"{"f14":2147483648}"#,
    #"{"f5List":[1,"x"]}"#, #"{"f3":9223372036854775808}"#, #"{"f3":9007199254740994.0}"#,
    #"{"f17":" 1"}"#, #"{"f17":""}"#,
  ]) func invalidValuesAreRefused(_ json: String) throws {
    let encoder = MessageEncoder(schema: try Self.exotic())
    #expect(throws: CodecError.self) { try encoder.encode(JSONValue(parsing: json), as: "m") }
  }

  @Test func nullMeansUnset() throws {
    let encoder = MessageEncoder(schema: try Self.exotic())
    #expect(try encoder.encode(JSONValue(parsing: #"{"f1":null,"f5List":null}"#), as: "m") == [])
  }

  @Test func base64RoundTrip() {
    let vectors = [
      ("", ""), ("f", "Zg=="), ("fo", "Zm8="), ("foo", "Zm9v"), ("foob", "Zm9vYg=="),
      ("fooba", "Zm9vYmE="), ("foobar", "Zm9vYmFy"),
    ]
    for (plain, coded) in vectors {
      #expect(Base64.encode(Array(plain.utf8)) == coded)
      #expect(Base64.decode(coded) == Array(plain.utf8))
      #expect(Base64.decode(coded.replacing("=", with: "")) == Array(plain.utf8))
    }
    for wrong in ["Z", "Zg=", "Zg===", "=", "====", "Zm9v Zg", "Zm=v", "ä"] {
      #expect(Base64.decode(wrong) == nil, "\(wrong)")
    }
  }
}

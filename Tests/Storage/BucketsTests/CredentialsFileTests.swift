import Base
import TestScheduling
import Testing

@testable import Buckets

@Suite(.computes) struct CredentialsFileTests {
  private static let keys = "aws_access_key_id = RIGHT\naws_secret_access_key = +a/b\n"

  private static let files: [String] = [
    "[profile default]\n\(keys)[profile other]\naccess_key = OTHER\nsecret_key = c\n",
    "[profile archive]\n\(keys)s3 =\n  max_queue_size = 9\n[sso-session a]\nsso_region = b\n",
    "Access key ID,Secret access key\r\nRIGHT,+a/b\r\n",
    "User name,Password,Access key ID,Secret access key,Console login link\nu,,RIGHT,+a/b,h://a\n",
    "AWSAccessKeyId=RIGHT\r\nAWSSecretKey=+a/b",
    #"{"AccessKey": {"UserName": "u", "AccessKeyId": "RIGHT", "SecretAccessKey": "+a\/b"}}"#,
    #"{"url":"http://a","accessKey":"RIGHT","secretKey":"+a/b","api":"s3v4","path":"auto"}"#,
    "#!/bin/sh\nexport AWS_ACCESS_KEY_ID=RIGHT # new\nexport AWS_SECRET_ACCESS_KEY='+a/b';\n",
    "$Env:AWS_ACCESS_KEY_ID=\"RIGHT\"\r\n$Env:AWS_SECRET_ACCESS_KEY=\"+a/b\"\r\n",
    "SET AWS_ACCESS_KEY_ID=RIGHT\rSET AWS_SECRET_ACCESS_KEY=+a/b\r",
    "[default]\naccess_key = RIGHT\naccess_token = \nsecret_key = +a/b\nuse_https = True\n",
    "[a]\ntype = sftp\n[b]\ntype = s3\naccess_key_id = RIGHT\nsecret_access_key = +a/b\n",
    "[Credentials]\n\(keys)[Boto]\ndebug = 0\n",
  ]

  @Test(arguments: files) func theFileOfEachToolGivesItsKey(file: String) throws {
    let wide: [UInt8] = [0xFF, 0xFE] + file.utf8.flatMap { [$0, 0] }
    for bytes in [Array(file.utf8), Array("\u{FEFF}\(file)".utf8), wide] {
      let found = try Credentials(file: bytes)
      #expect(found.keyID == "RIGHT" && found.secret == SecretBytes(Array("+a/b".utf8)))
      #expect(found.token == nil)
    }
  }

  @Test(arguments: [
    keys + "export AWS_SESSION_TOKEN=t==",
    #"{"Credentials": {"AccessKeyId": "A", "SecretAccessKey": "b", "SessionToken": "t=="}}"#,
  ])
  func aTemporaryKeyKeepsItsToken(file: String) throws {
    #expect(try Credentials(file: Array(file.utf8)).token == "t==")
  }

  private static let wrongFiles: [(String, String)] = [
    ("[default]\naws_access_key_id = A\naws_secret_access_key HUSH\n", "line 3 is not"),
    ("aws_access_key_id = A\r\n\r\naws_secret_access_key = HUSH HUSH\r\n", "key in line 3"),
    ("aws_access_key_id = A\naws_secret_access_key =\nHUSH\n", "line 2 is not"),
    (keys + "aws_secret_access_key = HUSH\n", "second secret key in line 3"),
    ("Access key ID,Secret access key\nA,HUSH\nB,HUSH\n", "has 2 keys"),
    (#"{"accessKey": "A", "secretKey": HUSH}"#, "no valid JSON"),
  ]

  @Test(arguments: wrongFiles) func aMistakeIsNamedWithoutTheSecret(file: String, reason: String) {
    let failure = #expect(throws: CredentialSource.Failure.self) {
      try Credentials(file: Array(file.utf8))
    }
    #expect(failure?.description.contains(reason) == true)
    #expect(failure?.description.contains("HUSH") == false)
  }
}

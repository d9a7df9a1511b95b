// Verifies the chain in each directory with the JDK, and prints one line for each: "ok" or the error.
//
// Usage: java Verify.java tls|crl|tsa DIRECTORY...

import java.io.InputStream;
import java.nio.file.Files;
import java.nio.file.Path;
import java.security.GeneralSecurityException;
import java.security.cert.*;
import java.util.List;
import java.util.Set;
import javax.net.ssl.CertPathTrustManagerParameters;
import javax.net.ssl.TrustManagerFactory;
import javax.net.ssl.X509TrustManager;
import sun.security.pkcs.PKCS7;
import sun.security.validator.Validator;

public class Verify {
    static InputStream open(Path dir, String file) throws Exception {
        return Files.newInputStream(dir.resolve(file));
    }

    static void verify(String mode, Path dir) throws Exception {
        var factory = CertificateFactory.getInstance("X.509");
        var root = (X509Certificate) factory.generateCertificate(open(dir, "ca.pem"));
        var chain = factory.generateCertificates(open(dir, "chain.pem")).toArray(new X509Certificate[0]);
        if (mode.equals("tsa")) {
            // The two checks that jarsigner applies to a token.
            Validator.getInstance(Validator.TYPE_PKIX, Validator.VAR_TSA_SERVER, List.of(root)).validate(chain);
            if (new PKCS7(Files.readAllBytes(dir.resolve("token.der"))).verify() == null) {
                throw new GeneralSecurityException("bad token signature");
            }
            return;
        }
        var parameters = new PKIXBuilderParameters(Set.of(new TrustAnchor(root, null)), null);
        parameters.setRevocationEnabled(mode.equals("crl"));
        if (mode.equals("crl")) {
            var crls = factory.generateCRLs(open(dir, "all.crl"));
            parameters.addCertStore(CertStore.getInstance("Collection", new CollectionCertStoreParameters(crls)));
        }
        var managers = TrustManagerFactory.getInstance("PKIX");
        managers.init(new CertPathTrustManagerParameters(parameters));
        ((X509TrustManager) managers.getTrustManagers()[0]).checkServerTrusted(chain, "ECDHE_ECDSA");
    }

    public static void main(String[] arguments) throws Exception {
        for (int i = 1; i < arguments.length; i++) {
            try {
                verify(arguments[0], Path.of(arguments[i]));
                System.out.println("ok");
            } catch (GeneralSecurityException | RuntimeException error) {
                System.out.println(error.toString().replace('\n', ' '));
            }
        }
    }
}

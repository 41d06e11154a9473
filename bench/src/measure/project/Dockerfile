FROM 127.0.0.1:5000/nginx:latest
COPY --from=127.0.0.1:5000/postgres:latest /usr/lib /usr/lib
ENV PATH=$PATH:/usr/lib/postgresql/bin
COPY site.conf /etc/nginx/conf.d/default.conf
COPY migrate work version /app/
